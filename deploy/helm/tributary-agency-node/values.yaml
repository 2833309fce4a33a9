# The guide is docs/kubernetes.md.

# Required: https://HOST:PORT.
aggregator: ""

# Required: the text of policy.toml, as by --set-file policy=policy.toml. There is no default for what an agency allows.
policy: ""

# A Secret with the one-time token under the key `token`. Left empty: RELEASE-token.
tokenSecret: ""

# A Secret with tls.crt and tls.key (PKCS#8) of the agency's own authority. Left empty: the aggregator's issues one.
certificateSecret: ""

# More of node.toml, as text. The chart writes `policy`, `metrics` and `[tls]`; the enrolment `aggregator`, `agency` and
# `aggregator_key`.
settings: ""

# Claims with tables, by the folder that they become below /srv, read-only: {tables: my-claim}.
data: {}

# Texts for commands by their names in /etc/tributary/settings: mappings, cards, lists of peers, queries. No secrets.
files: {}

metrics:
  # Opens port 9444 in the pod, and adds a liveness probe. Without it the node listens nowhere.
  enabled: false
  # Who may read what is left of the budgets there, as peers of a NetworkPolicy.
  from: []

image:
  # Required: where you have pushed a target of deploy/container/Containerfile: `agency-node`, or
  # `agency-node-transformers` for language models.
  repository: ""
  # Left empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The volume with keys and database. It needs block storage: SQLite and file locks are not safe on NFS or SMB.
state:
  size: 10Gi
  # Left empty: the cluster's default.
  storageClass: ""
  # A claim of yours in place of the chart's.
  existingClaim: ""

# A claim of yours for backups, at /backup.
backupClaim: ""

# Secrets by the folder that they become below /etc/tributary/secrets, with mode 0440: {postgres: database-password}.
secrets: {}

# Further variables, as a container has them.
env: []

# No daemon runs.
stopped: false
# Arguments of one command that a Job runs in place of the daemon: [backup, restore, /backup/FILE].
maintenance: []

# Keep a limit on memory above `max_memory_mib` of the policy.
resources:
  requests:
    cpu: "1"
    memory: 2Gi

# NVIDIA GPUs to request (nvidia.com/gpu). Only the image `agency-node-transformers` uses them.
gpus: 0
# The RuntimeClass, such as `nvidia`, where the cluster's default runtime has no GPUs.
runtimeClassName: ""

# The number of user and group, and further groups.
user: 65532
supplementalGroups: []

nodeSelector: {}
tolerations: []
affinity: {}
