# The guide is docs/guides/kubernetes.md. Unknown values are rejected, and so are values that the mode does not use.

# `standalone`: one pod runs all roles on a volume. `cluster`: masters, tablet servers and gateways share `store.url`.
mode: standalone

# Replaces the prefix of all object names. Default: the release name, plus "-stele" unless it contains "stele".
fullnameOverride: ""
# The DNS domain of the Kubernetes cluster. Masters and tablet servers advertise names in it.
clusterDomain: cluster.local
# The address on which all roles listen. Use "[::]" on IPv6 clusters.
listenAddress: 0.0.0.0

image:
  # Build the image from the Dockerfile, and push it to your registry.
  repository: stele
  # Default: the chart's appVersion.
  tag: ""
  # A digest (sha256:...) takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
# For example [{name: registry-login}].
imagePullSecrets: []

# The object store. Only masters, tablet servers and the standalone pod get these values.
store:
  # s3://bucket/prefix, gs://bucket/prefix or az://container/prefix. Required in cluster mode.
  url: ""
  # The URL of an S3 server other than AWS, or of another Azure endpoint.
  endpoint: ""
  # The region of an S3 bucket.
  region: ""
  # Allows an endpoint without TLS.
  allowHttp: false
  # The storage account of an az:// URL.
  azureAccount: ""
  # The key that encrypts new objects: a KMS key for S3 (SSE-KMS), or a Cloud KMS key name for GCS (CMEK).
  kmsKey: ""
  # A Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  existingSecret: ""
  # A Secret with a Google service account key. Workload identity needs none.
  gcsKey:
    secret: ""
    key: key.json
  # A ConfigMap with PEM certificates that replace the image's CA certificates.
  caBundle:
    configMap: ""
    key: ca.crt
  # Labels of the pods that use the store, such as azure.workload.identity/use: "true".
  podLabels: {}

# Backups of the whole cluster, as in docs/guides/backups.md. The masters write them with the credentials of `store`.
backup:
  # The repository: s3://bucket/folder, gs://bucket/folder or az://container/folder. Use another bucket than `store.url`.
  # Without it, the chart makes no schedule.
  location: ""
  # The loss of the store loses the writes since the last backup.
  every: 1h
  # The age at which a backup expires. The newest good one never expires.
  keep: 30d
  # The limit on the copy rate, or 0 for none.
  bytesPerSecond: 134217728
  # Whether the times between two backups can be restored.
  pointInTime: true
  # Whether all writes are also archived every 4 s. The loss of the store then loses only seconds.
  continuous: false
  # A Secret with the key `backup-key` (at least 32 characters), which encrypts metadata, tokens and the erasure ledger.
  # A restore needs it, so keep a copy outside this Kubernetes cluster.
  keySecret: ""
  # With `from`, a new release runs a Job that fills its empty store from that repository, and starts no server.
  # `at` is a time and `id` is a backup. The default is the newest backup.
  restore:
    from: ""
    at: ""
    id: ""

# The service account of the pods that use the store. Bind the cloud identity to it.
serviceAccount:
  create: true
  # Default: the prefix of all object names.
  name: ""
  annotations: {}

# Whether masters and tablet servers read the zone of their node from the Kubernetes API. Before Kubernetes 1.35, they otherwise have none.
# It mounts their API token, and creates a ClusterRole that may get nodes.
zoneFromNode: false

# The defaults of all pods meet the restricted Pod Security Standard. Set a key to null to remove it.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# ---- Authentication and TLS ----
#
# Tokens and certificates that you do not provide are generated once, into the Secret NAME-credentials. The pods reload
# all of them when their Secret changes.

auth:
  # On by default. An upgrade of a release that runs without authentication must set it, to true or to false.
  # enabled: true

  # A Secret with the keys `admin-token` (at least 32 characters) and `metrics-token` (at least 16).
  existingSecret: ""
  # Single sign-on. These are the `oidc_` settings of docs/guides/authentication.md.
  oidc:
    issuer: ""
    clientId: ""
    # For a client that has a secret: a Secret with the key `client-secret`.
    existingSecret: ""
    scopes: []
    audiences: []
    userClaim: ""
    serviceClaim: ""
    groupsClaim: ""
    adminGroup: ""

# In both sections, `existingSecret` names a Secret with the keys `tls.crt`, `tls.key` and `ca.crt`. `issuerRef` asks
# cert-manager for one instead, for example {kind: Issuer, name: stele-ca}.
tls:
  # Cluster mode only. Mutual TLS between the roles.
  cluster:
    # `disabled`, `accept`, `prefer` or `require`. Default: `require` with authentication, otherwise `disabled`.
    mode: ""
    # The DNS name in the roles' certificate. Releases that share a CA need different names.
    name: stele-cluster
    existingSecret: ""
    issuerRef: {}
  # TLS for clients. The certificate must have the name NAME.NAMESPACE.svc.CLUSTER_DOMAIN.
  server:
    enabled: false
    # More DNS names for a certificate that is generated, or issued by cert-manager.
    hosts: []
    existingSecret: ""
    issuerRef: {}

# ---- Roles ----
#
# The role sections are empty here, so that the chart can reject a value that the mode does not use. The comments show
# the defaults, which are in defaults.yaml. Your values are merged over them.
#
# Every role, `controller.updater`, `test` and `credentials` also take:
#   resources, podAnnotations, podLabels, nodeSelector, tolerations, affinity, priorityClassName
#   extraEnv                        replaces a variable of the same name
#   extraVolumes, extraVolumeMounts
#   initContainers                  one without a securityContext gets the chart's
#   topologySpreadConstraints       replaces the default, a soft spread over nodes and zones
#   terminationGracePeriodSeconds   default: 60, plus the shutdown delay
#   startupProbe, livenessProbe, readinessProbe   each replaces the default, and {} removes it; only for roles
#   serviceAccountName              only for gateway, controller.updater, sync and test
#
# `settings` holds the role's settings from docs/reference/settings.md, such as {cache_bytes: 1073741824}. Memory
# settings that you omit follow the memory limit.

# Standalone mode only. It takes the tuning settings of all three roles. `restore` rebuilds a lost volume from
# `store.url`. Without `store.url`, the volume holds the only copy of the data.
standalone: {}
  # settings: {}
  # resources: {requests: {cpu: 100m, memory: 512Mi}, limits: {memory: 2Gi}}
  # persistence: {enabled: true, size: 10Gi, storageClass: ""}
  # spill: {sizeLimit: 20Gi}
  # restore: false

# Cluster mode only. The number of masters must be odd.
master: {}
  # replicas: 3
  # settings: {}
  # resources: {requests: {cpu: 50m, memory: 128Mi}, limits: {memory: 1Gi}}
  # persistence: {size: 5Gi, storageClass: ""}
  # podDisruptionBudget: {enabled: true, maxUnavailable: 1}
  # minReadySeconds: 5
  # restore: false

# Cluster mode only. Without persistence, the data folder is an emptyDir limited to `persistence.size`. The setting
# `log: disk` needs persistence. To lower `replicas` with it, drain the servers that go, and confirm that by setting
# `drainedTo` to the new `replicas`. `log: replicated` needs persistence and at least 3 replicas.
# Each pod also runs a stage worker on port 7711, unless `settings.stage_worker` is false. It gets the memory that the
# other settings leave of the limit, up to 2 GiB, and may fill three quarters of `spill.sizeLimit`.
# `settings.wal_puts_per_second` limits the cost of `log: object`.
# `settings.scrub_interval_seconds` and `settings.scrub_bytes_per_second` pace the verification of stored objects.
# `settings.serve_without_masters_seconds` (300) limits how long open tablets serve while no master leader answers.
tabletserver: {}
  # replicas: 3
  # settings: {}
  # resources: {requests: {cpu: 100m, memory: 512Mi}, limits: {memory: 2Gi}}
  # persistence: {enabled: false, size: 10Gi, storageClass: ""}
  # spill: {sizeLimit: 20Gi}
  # podDisruptionBudget: {enabled: true, maxUnavailable: 1}
  # minReadySeconds: 5
  # drainedTo: null

# Cluster mode only. One query or run may fill a quarter of `spill.sizeLimit`, unless `settings.spill_bytes` is set.
gateway: {}
  # replicas: 2
  # settings: {shutdown_delay_seconds: 5}
  # resources: {requests: {cpu: 100m, memory: 512Mi}, limits: {memory: 2Gi}}
  # spill: {sizeLimit: 20Gi}
  # podDisruptionBudget: {enabled: true, maxUnavailable: 1}
  # autoscaling: {enabled: false, minReplicas: 2, maxReplicas: 8, targetCPUUtilizationPercentage: 70, behavior: {}}
  # minReadySeconds: 0

# Cluster mode only. The controller keeps one updater pod for each derived table that has `runner: pod`. A definition's
# `resources` take precedence over `updater.resources`. `settings` takes `max_pods`, and `updater.settings` takes
# `run_memory_bytes` and `spill_bytes`.
controller:
  enabled: false
  # settings: {}
  # resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 256Mi}}
  # updater:
  #   settings: {}
  #   resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 1Gi}}
  #   spill: {sizeLimit: 20Gi}

# Runs `stele derived sync`, which deploys the derived tables of a git repository. `git` is the repository's URL.
# `existingSecret` has the key `netrc` for HTTPS, or the keys `ssh-privatekey` and `known_hosts` for SSH.
# `policy` takes `apply`, `max_bytes`, `prune` and `widen_access`. `approve` names a commit that is applied regardless of the policy.
# `tokenSecret` has an API token in the key `token`. Without it, the sync uses the admin token.
sync:
  enabled: false
  # git: ""
  # branch: main
  # path: .
  # env: prod
  # every: 30
  # gitTimeout: 60
  # policy: {}
  # approve: ""
  # existingSecret: ""
  # tokenSecret: ""
  # resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 512Mi}}

# The pod of `helm test`.
test: {}
  # resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 512Mi}}

# The Job that creates the Secret NAME-credentials.
credentials: {}
  # resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 256Mi}}

# ---- Network ----

# The Service for clients. REST, the Bigtable API and Flight SQL share its port.
service:
  type: ClusterIP
  port: 8080
  # For the types NodePort and LoadBalancer. 0 lets Kubernetes choose.
  nodePort: 0
  loadBalancerSourceRanges: []
  annotations: {}
  labels: {}

# The PostgreSQL wire protocol, as a second port of that Service. The password is a token, and TLS follows `tls.server`.
# An ingress does not carry it. The settings `pg_max_connections` and `pg_idle_transaction_seconds` limit it.
postgres:
  enabled: true
  port: 5432
  # For the types NodePort and LoadBalancer. 0 lets Kubernetes choose.
  nodePort: 0

ingress:
  enabled: false
  className: ""
  annotations: {}
  # Host names, for example [stele.example.com].
  hosts: []
  # For example [{secretName: stele-tls, hosts: [stele.example.com]}].
  tls: []

# Cluster mode only. A ClusterIP Service for the admin console on the masters, which works without gateways and
# without a ready master. Gateways and the standalone pod serve the console through `service` and `ingress`.
# With `auth.enabled: false`, anyone who reaches the masters' port controls the cluster.
console:
  enabled: true
  service:
    port: 7700
    annotations: {}
  # Takes the same values as `ingress`.
  ingress:
    enabled: false
    className: ""
    annotations: {}
    hosts: []
    tls: []

# Limits incoming connections. The pods of this release can always reach each other.
networkPolicy:
  enabled: false
  # NetworkPolicy peers that may reach the client ports. The default is all pods of the namespace.
  clients:
    - podSelector: {}
  # Cluster mode only. Peers that may reach the masters' port, for the console.
  console: []
  # Peers that may reach every role, such as Prometheus. A role serves metrics and RPCs on one port. Stage workers are
  # reachable only by the pods of this release.
  monitoring: []

# ---- Sources and exports ----

# Gateways, or the standalone pod, run all connectors without `runner: pod`. Admins can send these secrets to any host.
connectors:
  # A Secret whose keys a project names as {file: KEY}. A changed value applies from the next connection on.
  existingSecret: ""
  # A Secret whose keys a project names as {env: STELE_SECRET_KEY}. The chart adds the prefix. A change needs a restart.
  envSecret: ""
  # The URLs under which Parquet exports may write with the pod's own identity.
  exportLocations: []
  # Cluster mode only. Deployments for connectors with `runner: pod`, by a name of up to 13 characters. Each takes the
  # values of every role, and `serviceAccountName`. It inherits the three values above, unless it sets them.
  pods: {}
    # billing:
    #   only: [source/billing]   # A single Deployment may omit this, and then runs all with `runner: pod`.
    #   replicas: 1              # One replica runs each connector, and the others stand by.
    #   resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 2Gi}}
    #   # NetworkPolicy rules. The pod then reaches only these peers, port 53 and this release.
    #   egress: [{to: [{ipBlock: {cidr: 10.0.3.7/32}}], ports: [{port: 3306}]}]

# ---- Observability ----

logging:
  # `json` or `text`.
  format: json
  # A filter such as "info,storage=debug". Default: the role's own.
  filter: ""

tracing:
  # The OTLP/gRPC endpoint, such as http://otel-collector.monitoring:4317. Without it no spans are exported.
  endpoint: ""
  # The share of traces that are sampled, unless the caller has already decided.
  sampleRatio: 0.01

monitoring:
  # Masters, tablet servers and gateways store their own metrics in the table metrics.stele.
  selfMetrics: false
  # Adds prometheus.io/scrape annotations to the pods.
  podAnnotations: false
  # This and prometheusRule need the CRDs of the Prometheus Operator.
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
    # The URL of your copy of docs/guides/runbook.md. Alerts link to their section in it.
    runbookUrl: ""
  # A ConfigMap for Grafana's dashboard sidecar.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"
    # Default: the release's namespace.
    namespace: ""
