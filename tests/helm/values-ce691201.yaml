# The default values of release 0.2.0, without their comments.
mode: standalone
fullnameOverride: ''
clusterDomain: cluster.local
listenAddress: 0.0.0.0
image: {repository: stele, tag: '', digest: '', pullPolicy: IfNotPresent}
imagePullSecrets: []
store:
  url: ''
  endpoint: ''
  region: ''
  allowHttp: false
  azureAccount: ''
  kmsKey: ''
  existingSecret: ''
  gcsKey: {secret: '', key: key.json}
  caBundle: {configMap: '', key: ca.crt}
  podLabels: {}
serviceAccount:
  create: true
  name: ''
  annotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
auth:
  existingSecret: ''
  oidc:
    issuer: ''
    clientId: ''
    audiences: []
    userClaim: ''
    groupsClaim: ''
    adminGroup: ''
tls:
  cluster:
    mode: ''
    name: stele-cluster
    existingSecret: ''
    issuerRef: {}
  server:
    enabled: false
    hosts: []
    existingSecret: ''
    issuerRef: {}
standalone: {}
master: {}
tabletserver: {}
gateway: {}
controller: {enabled: false}
sync: {enabled: false}
test: {}
credentials: {}
service:
  type: ClusterIP
  port: 8080
  nodePort: 0
  loadBalancerSourceRanges: []
  annotations: {}
  labels: {}
postgres: {enabled: true, port: 5432, nodePort: 0}
ingress:
  enabled: false
  className: ''
  annotations: {}
  hosts: []
  tls: []
console:
  enabled: true
  service:
    port: 7700
    annotations: {}
  ingress:
    enabled: false
    className: ''
    annotations: {}
    hosts: []
    tls: []
networkPolicy:
  enabled: false
  clients:
  - podSelector: {}
  console: []
  monitoring: []
connectors:
  existingSecret: ''
  envSecret: ''
  exportLocations: []
  pods: {}
logging: {format: json, filter: ''}
tracing: {endpoint: '', sampleRatio: 0.01}
monitoring:
  selfMetrics: false
  podAnnotations: false
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
    runbookUrl: ''
  dashboard:
    enabled: false
    labels: {grafana_dashboard: '1'}
    namespace: ''
