apiVersion: v2
name: vltava
description: A Kafka-compatible KRaft cluster
type: application
version: 0.6.0
appVersion: "0.6.0"
kubeVersion: ">=1.27.0-0"
keywords: [kafka, kraft]
