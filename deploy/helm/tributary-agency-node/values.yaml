# The guide is docs/operations/kubernetes.md.

# Required: the aggregator's URL, as https://HOST:PORT.
aggregator: ""

# Required: the contents of policy.toml, for example from --set-file policy=policy.toml. There is no default policy.
policy: ""

# A Secret with the invitation or the enrolment token under the key `token`. Default: the Helm release name followed by -token.
tokenSecret: ""

# A Secret with tls.crt and tls.key (PKCS#8) from the agency's own CA. By default, the aggregator issues the
# certificate.
certificateSecret: ""

# Additional text for node.toml. The chart sets `policy`, `metrics` and `[tls]`. Enrolment sets `aggregator`, `agency`
# and `aggregator_key`.
settings: ""

# PersistentVolumeClaims with datasets, each mounted read-only at /srv/KEY. Example: {tables: my-claim} mounts my-claim
# at /srv/tables.
data: {}

# Text files as {KEY: contents}, each mounted at /etc/tributary/settings/KEY: mappings, dataset cards, lists of other
# agencies' keys, and PostgreSQL dataset definitions. Do not put secrets here.
files: {}

metrics:
  # Opens port 9444 in the pod and adds a liveness probe. Otherwise, the node opens no port.
  enabled: false
  # The NetworkPolicy peers that may read the metrics, which include the remaining privacy budgets.
  from: []

image:
  # Required: the repository of your image, built from deploy/container/Containerfile with the target `agency-node`, or
  # `agency-node-transformers` for every model family.
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The volume with keys and database. It needs block storage: SQLite and file locks are not safe on NFS or SMB.
state:
  size: 10Gi
  # Default: the cluster's default StorageClass.
  storageClass: ""
  # An existing PersistentVolumeClaim to use instead of creating one.
  existingClaim: ""

# An existing PersistentVolumeClaim for backups, mounted at /backup.
backupClaim: ""

# Secrets as {KEY: Secret name}, each mounted at /etc/tributary/secrets/KEY with mode 0440.
# Example: {postgres: database-password}.
secrets: {}

# Additional environment variables, in the format of a container's `env`.
env: []

# Set to true to stop the daemon.
stopped: false
# Arguments of one command that a Kubernetes Job runs in place of the daemon. Example: [backup, restore, /backup/FILE].
maintenance: []

# If you set a memory limit, the node admits only the jobs whose estimated memory fits into it.
resources:
  requests:
    cpu: "1"
    memory: 2Gi

# NVIDIA GPUs to request (nvidia.com/gpu). Only the image `agency-node-transformers` uses them.
gpus: 0
# The RuntimeClass, such as `nvidia`, where the cluster's default runtime has no GPUs.
runtimeClassName: ""

# The numeric user and group ID, and additional group IDs.
user: 65532
supplementalGroups: []

nodeSelector: {}
tolerations: []
affinity: {}
