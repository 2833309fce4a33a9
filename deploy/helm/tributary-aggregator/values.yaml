# The guide is docs/operations/kubernetes.md.

# Required, unless `address` is set: the DNS names or IP addresses that nodes connect to. The server certificate lists them.
hosts: []
# The public address, https://HOST:PORT, which invitations name. Default: the first entry of `hosts`, with `service.port`.
address: ""

# The federation's name in its certificates. It is used only at the first start.
federation: tributary

# Additional text for aggregator.toml. The chart sets `listen`, `address`, `metrics`, `hosts`, `[portal]` and `[cluster]`.
settings: ""

# The number of aggregator processes. More than one requires `keysSecret`, and a PostgreSQL database under `[store]` in
# `settings`.
replicas: 1
# A Secret with the output of `aggregator keys export` under the key keys.json.
keysSecret: ""

# An existing ServiceAccount for the pods. Default: the namespace's default ServiceAccount.
serviceAccountName: ""
webIdentity:
  # An IAM role with access to the S3 bucket in `[store]`. The pods assume it with their ServiceAccount's token.
  roleArn: ""
  audience: sts.amazonaws.com

service:
  type: LoadBalancer
  port: 7443
  annotations: {}
  loadBalancerSourceRanges: []

portal:
  # A Secret with tls.crt and tls.key that browsers trust. If empty, the portal is disabled.
  secret: ""
  port: 8443
  # The portal's public URL. Required unless it is the first entry of `hosts` with port 8443.
  address: ""
  publicCatalogue: false

metrics:
  # The NetworkPolicy peers that may read the metrics on port 9443, which include the names of agencies and jobs.
  from: []

image:
  # Required: the repository of your image, built from deploy/container/Containerfile with the target `aggregator`.
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The volume with keys and database. It needs block storage: SQLite and file locks are not safe on NFS or SMB.
state:
  # This size also limits each additional replica's scratch space on its host's disk.
  size: 20Gi
  # Default: the cluster's default StorageClass.
  storageClass: ""
  # An existing PersistentVolumeClaim to use instead of creating one.
  existingClaim: ""

# An existing PersistentVolumeClaim for backups, mounted at /backup.
backupClaim: ""

# Secrets as {KEY: Secret name}, each mounted at /etc/tributary/secrets/KEY with mode 0440.
# Example: {pki: agencies-authorities}.
secrets: {}

# Additional environment variables, in the format of a container's `env`.
env: []

# Set to true to stop the daemon.
stopped: false
# Arguments of one command that a Kubernetes Job runs in place of the daemon. Example: [backup, restore, /backup/FILE].
maintenance: []

# For large models see docs/reference/aggregator/jobs.md.
resources:
  requests:
    cpu: "1"
    memory: 1Gi

# The numeric user and group ID, and additional group IDs.
user: 65532
supplementalGroups: []

nodeSelector: {}
tolerations: []
affinity: {}
