#!/bin/bash
# Strimzi's liveness probe. Only a node that hangs fails it, not one that recovers its logs, waits for
# the API server or is on hold.
TIMED_OUT=28
curl --silent --output /dev/null --max-time 4 --noproxy '*' http://127.0.0.1:8080/v1/ready/
[ $? != $TIMED_OUT ]
