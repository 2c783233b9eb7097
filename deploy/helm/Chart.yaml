apiVersion: v2
name: kindred
description: A Dynamo-style key-value store for gRPC
type: application
version: 0.9.0
appVersion: 0.9.0
# Required for the preStop sleep action.
kubeVersion: '>=1.30.0-0'
