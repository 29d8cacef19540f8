# docs/reference/kubernetes.md explains these values. An unknown key is an error.

image:
  # Build the image, and push it to a registry that your nodes can reach.
  repository: localhost/dulse
  # The chart's appVersion if empty.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

fullnameOverride: ""
clusterDomain: cluster.local

# Flags for all pods, without the leading dashes.
settings:
  # With `false`, any pod may add files by fid, and read them by their links. Deletes need `adminToken`.
  s3-only: true
  public-url: "{host}:8080"

# `dulse server`: a master, a volume server and an S3 gateway in each pod.
servers:
  # 1 or 3.
  replicas: 1
  # Flags for these pods only, such as default-replication: "002".
  settings:
    # Longer than a pod's restart, which would otherwise copy its volumes to other servers.
    repair-delay: 3m
  storage:
    size: 20Gi
    # The cluster's default if empty.
    className: ""
  # A claim of its own for the master's state and the S3 catalog, if `size` is set. Use an SSD class
  # if `storage` is on hard disks. It cannot be added or removed later.
  masterStorage:
    size: ""
    className: ""
  # dulse sizes its buffers by the memory limit, or else by the memory request.
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  nodeSelector: {}
  tolerations: []
  # As in a pod. Both add to the rules of `antiAffinity` and `zones`.
  affinity: {}
  topologySpreadConstraints: []

# `dulse volume`: more capacity. Drain a server before you remove it.
volumeServers:
  replicas: 0
  settings: {}
  storage:
    size: 100Gi
    className: ""
  # dulse sizes its buffers by the memory limit, or else by the memory request.
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []

# dulse counts each pod as a machine. `required` gives each its own node.
# With `preferred`, one node may hold all replicas of a file.
antiAffinity: required

# Makes each pod's zone its rack, and keeps the two replicas of a file in different zones.
# Data from before it was enabled needs the steps in docs/reference/kubernetes.md.
zones:
  enabled: false
  # `required` gives each of the three servers its own zone.
  # With `preferred`, one zone may hold the majority of the masters.
  spread: required
  # The pod label with the node's zone. If empty, the one that Kubernetes sets since 1.35.
  podLabel: ""

# The longest that a terminating pod waits until stopping is safe. Then it stops anyway.
safeStopTimeoutSeconds: 600
disruptionBudget:
  enabled: true

# `helm template` and Argo CD cannot see whether a Secret exists, so they refuse to generate one.
# `true` lets each of their renders have new secrets. Applying a second one would split the cluster.
generateSecretsOffline: false

clusterSecret:
  # With the key cluster.secret: at least 32 random characters. Generated if empty.
  existingSecret: ""
rootKey:
  # With the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Generated if empty.
  existingSecret: ""
adminToken:
  # With the key admin.token, for --admin-token-file. An application sends it to delete files by fid.
  existingSecret: ""
changesToken:
  # With the key changes.token, for --changes-token-file.
  existingSecret: ""
encryption:
  # With the key master.keys, from `dulse s3 master-key add`.
  existingSecret: ""
catalog:
  # With a PostgreSQL URL. If empty, the masters hold the S3 catalog.
  existingSecret: ""
  key: uri
tls:
  enabled: false
  # With the keys tls.crt, tls.key and ca.crt. Generated if empty.
  existingSecret: ""

# As in the file of `dulse s3 apply`: name, versioning, object-lock, quota, policy, website.
buckets: []
# name, permissions, policies, managed-policies, groups, and an existingSecret like that of rootKey.
users: []
# name, document.
policies: []
# name, policies, managed-policies.
groups: []
# name, trust, policies, managed-policies, max-session, groups-claim, group-mapping.
roles: []
# url, audiences, console-client-id, console-role, and as text a ca (PEM) or keys (JWKS).
providers: []

# Serves the buckets that have a website configuration, on port 8334 of the Service NAME-website.
website:
  enabled: false
  # For BUCKET.DOMAIN. Write the first as its public URL, such as https://sites.example.com.
  domains: []
  # Of its Service, which has the type of the S3 Service.
  annotations: {}

# The S3 access log, in /data/logs of each server. A file is rotated at `fileMiB`, and compressed after the next.
accessLog:
  enabled: true
  fileMiB: 100
  # The number of rotated files that are kept.
  files: 20
  # The same for s3-changes.log, which repeats the lines with changes, so that no reads push them out.
  changeFiles: 20

service:
  # Of the S3 Service. The ports of the fid API and the pages have a ClusterIP Service of their own.
  type: ClusterIP
  annotations: {}

ingress:
  className: ""
  annotations: {}
  # The host names of each port. Without any, there is no Ingress.
  hosts:
    s3: []
    # Such as "*.sites.example.com", and the buckets that are named after their hosts.
    website: []
    master: []
    volume: []
  # As in an Ingress: a list of hosts and secretName.
  tls: []

# A ServiceMonitor and a PrometheusRule, for the Prometheus Operator.
monitoring:
  enabled: false
  alerts: true
  interval: 30s
  labels: {}

podAnnotations: {}
podLabels: {}
priorityClassName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# Leaves out the three ids of 9333 below, because OpenShift assigns its own.
# `auto` does so if the cluster has OpenShift's API, unless the pods already run with these ids.
openShift: auto
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 9333
  runAsGroup: 9333
  fsGroup: 9333
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# A CronJob that takes a backup with `--name nightly` into the directory `dulse` of a claim.
backup:
  # Create the claim yourself, on other disks than the servers'. If empty, there is no backup.
  existingClaim: ""
  schedule: "0 2 * * *"
  # The age at which the status reports the backup as late.
  maxAge: 2d
  # Further flags, such as --keep-daily=14.
  flags: []
  resources:
    requests: {cpu: 100m, memory: 256Mi}
