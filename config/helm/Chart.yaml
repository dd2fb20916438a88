apiVersion: v2
name: raftkv
description: A self-managed cluster of raftkv, a key-value store with the etcd v3 API
type: application
version: 1.0.0-rc.7
appVersion: 1.0.0-rc.7
