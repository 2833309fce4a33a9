# The guide is docs/kubernetes.md.

# Required: the names or addresses under which agencies reach the service. They are in its certificate.
hosts: []

# The federation's name in its certificates. It counts at the first start only.
federation: tributary

# More of aggregator.toml, as text. The chart writes `listen`, `metrics`, `hosts`, `[portal]` and `[cluster]`.
settings: ""

# Processes that share the jobs. More than one need PostgreSQL in `settings`, and `keysSecret`.
replicas: 1
# A Secret with the output of `aggregator keys export` under the key keys.json.
keysSecret: ""

# A ServiceAccount of yours for the pods. Left empty: the namespace's default.
serviceAccountName: ""
webIdentity:
  # A role for the bucket, which the pods assume with a token of that ServiceAccount.
  roleArn: ""
  audience: sts.amazonaws.com

service:
  type: LoadBalancer
  port: 7443
  annotations: {}
  loadBalancerSourceRanges: []

portal:
  # A Secret with tls.crt and tls.key that browsers trust. Left empty: no web pages.
  secret: ""
  port: 8443
  # What links begin with. Needed unless that is the first of `hosts` with port 8443.
  address: ""
  publicCatalogue: false

metrics:
  # Who may read the names of agencies and jobs at port 9443, as peers of a NetworkPolicy.
  from: []

image:
  # Required: where you have pushed the target `aggregator` of deploy/container/Containerfile.
  repository: ""
  # Left empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The volume with keys and database. It needs block storage: SQLite and file locks are not safe on NFS or SMB.
state:
  # Also the limit of each further replica's scratch space, which is on its machine's disk.
  size: 20Gi
  # Left empty: the cluster's default.
  storageClass: ""
  # A claim of yours in place of the chart's.
  existingClaim: ""

# A claim of yours for backups, at /backup.
backupClaim: ""

# Secrets by the folder that they become below /etc/tributary/secrets, with mode 0440: {pki: agencies-authorities}.
secrets: {}

# Further variables, as a container has them.
env: []

# No daemon runs.
stopped: false
# Arguments of one command that a Job runs in place of the daemon: [backup, restore, /backup/FILE].
maintenance: []

# For large models see docs/central/jobs.md.
resources:
  requests:
    cpu: "1"
    memory: 1Gi

# The number of user and group, and further groups.
user: 65532
supplementalGroups: []

nodeSelector: {}
tolerations: []
affinity: {}
