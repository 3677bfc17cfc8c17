# The Helm chart of Cairn (docs/kubernetes.md). Both versions are that of package.json.
apiVersion: v2
name: cairn
description: Cairn, a server compatible with etcd, on volumes or on PostgreSQL, with TLS and a continuous backup.
type: application
version: 0.3.0
appVersion: 0.3.0
keywords: [etcd, key-value, raft]
