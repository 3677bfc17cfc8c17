# The settings of the chart. docs/kubernetes.md explains them.
# Those marked "fixed" cannot change once the cluster has formed: the chart rejects such an upgrade.

image:
  # The image is not published. Push it to your registry and name it here, or load it on every node.
  repository: localhost/cairn/etcd
  tag: 3.7.5-cairn.0.3.0
  # An image digest (sha256:...), which overrides the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# raft: the members keep the data on their volumes. postgresql: the database keeps it. Fixed.
engine: raft
# With raft: 1, 3 or 5, and fixed. With postgresql: any number, at any time.
replicas: 3
# Fixed with raft.
clusterDomain: cluster.local

postgresql:
  # A connection URL as for psql, without the password: postgres://cairn@db-rw/app?sslmode=verify-full
  url: ""
  schema: ""
  # standby, storage or single-copy (docs/postgres.md).
  durability: standby
  # The Secret with the password, and its key. A changed password is used without a restart.
  passwordSecret: ""
  passwordKey: password
  # Instead of the Secret: a container that keeps writing a short-lived password to the file $PGPASSWORD_FILE.
  # Needs Kubernetes 1.29.
  passwordSidecar: {}
  # Volumes that this container mounts, such as a projected token.
  sidecarVolumes: []
  # An existing service account for the replicas' pods, such as one with a cloud role that may log in.
  serviceAccountName: ""
  # A Secret whose ca.crt is the database's CA.
  caSecret: ""

# The volume of each member or replica. Kubernetes rejects a later change; see "Larger volumes".
storage:
  # At least three times quotaBytes.
  size: 8Gi
  # Empty for the default class.
  className: ""

quotaBytes: 2147483648
# How much history is kept, such as 1h or 48h. Leave it empty under kube-apiserver, which runs its own compaction.
# Without compaction, the history fills the quota.
autoCompactionRetention: ""
# Additional etcd flags, such as --log-level=warn.
extraArgs: []

tls:
  # Client and peer TLS. Clients and peers must present a certificate. Fixed with raft.
  enabled: true
  # generated: helm creates the certificates once, valid for ten years. Not for Argo CD or helm template.
  # certManager: cert-manager issues and renews them.
  # secrets: you provide memberSecret and clientSecret.
  source: generated
  # Secrets with ca.crt, tls.crt and tls.key.
  memberSecret: ""
  clientSecret: ""
  # With certManager: the name, kind and group of your issuer. Every certificate that it signs is accepted
  # as a client. Leave empty for a dedicated CA.
  issuerRef: {}
  # Additional DNS names under which clients reach the members. No IP addresses.
  extraNames: []

# Set one of s3.url, volume.create and volume.existingClaim.
backup:
  enabled: true
  # The claim stays when the release is uninstalled, but is deleted with the namespace, like the members' data.
  volume:
    create: false
    size: 20Gi
    className: ""
    existingClaim: ""
  s3:
    # s3://BUCKET/PREFIX
    url: ""
    endpoint: ""
    region: ""
    # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Empty for the role of the service account.
    credentialsSecret: ""
    # A Secret whose ca.crt is the endpoint's CA.
    caSecret: ""
  # A Secret whose backup.key is an age identity. Keep a copy outside Kubernetes: every restore needs it.
  encryptionKeySecret: ""
  # Allows a bucket without that key. Every reader of the bucket then sees all values.
  unencrypted: false
  # Additional flags for cairn backup run, such as --window=72h.
  extraArgs: []
  # Annotations of the backup's service account, such as the role that may write to the bucket.
  serviceAccountAnnotations: {}
  resources:
    requests:
      cpu: 100m
      memory: 256Mi

# Closes the peer and metrics ports to pods outside this release. Both lists are the "from" of a NetworkPolicy.
networkPolicy:
  enabled: true
  # Empty for every client.
  clientsFrom: []
  # Such as [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } } }].
  metricsFrom: []

# These need the Prometheus Operator.
monitoring:
  podMonitor: false
  prometheusRule: false
  # The labels by which your Prometheus selects both.
  labels: {}
  # The address of your copy of Cairn's repository, under which docs/runbook.md is found.
  runbookBaseUrl: ""
  # The names of alerts to disable.
  disabledAlerts: []

# Keep the memory limit at twice quotaBytes, or small values raise NOSPACE below the quota; see docs/sizing.md.
# Cairn derives its internal limits from the memory limit. A CPU limit would delay heartbeats.
resources:
  requests:
    cpu: 250m
    memory: 512Mi
  limits:
    memory: 4Gi

# required: one member per node. preferred: for a trial on fewer nodes, where one node can take the cluster down.
antiAffinity: required
# These four apply to all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
# On OpenShift, set the three ids to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise the kubelet changes the permissions of all files at each start, making them group-accessible.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
