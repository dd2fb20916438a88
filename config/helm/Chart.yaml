apiVersion: v2
name: raftkv
description: A self-managed cluster of raftkv, a key-value store with the etcd v3 API
type: application
version: 0.4.0
appVersion: 0.4.0
