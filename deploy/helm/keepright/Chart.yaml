apiVersion: v2
name: keepright
description: A ZooKeeper-compatible coordination service
type: application
version: 0.1.0
appVersion: 0.1.0
# The StatefulSet numbers its pods from 1.
kubeVersion: ">=1.31.0-0"
keywords: [zookeeper, coordination]
