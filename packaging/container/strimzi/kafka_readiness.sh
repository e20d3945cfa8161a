#!/bin/bash
# Strimzi's readiness probe. The pod's events show what the node waits for.
exec curl --silent --show-error --fail-with-body --noproxy '*' http://127.0.0.1:8080/v1/ready/
