# The defaults of the role sections of values.yaml, whose comments repeat them.
standalone:
  settings: {}
  resources: {requests: {cpu: 100m, memory: 512Mi}, limits: {memory: 2Gi}}
  persistence: {enabled: true, size: 10Gi, storageClass: ""}
  spill: {sizeLimit: 20Gi}
  restore: false
master:
  replicas: 3
  settings: {}
  resources: {requests: {cpu: 50m, memory: 128Mi}, limits: {memory: 1Gi}}
  persistence: {size: 5Gi, storageClass: ""}
  podDisruptionBudget: {enabled: true, maxUnavailable: 1}
  minReadySeconds: 5
  restore: false
tabletserver:
  replicas: 3
  settings: {}
  resources: {requests: {cpu: 100m, memory: 512Mi}, limits: {memory: 2Gi}}
  persistence: {enabled: false, size: 10Gi, storageClass: ""}
  spill: {sizeLimit: 20Gi}
  podDisruptionBudget: {enabled: true, maxUnavailable: 1}
  minReadySeconds: 5
  drainedTo: null
gateway:
  replicas: 2
  settings: {shutdown_delay_seconds: 5}
  resources: {requests: {cpu: 100m, memory: 512Mi}, limits: {memory: 2Gi}}
  spill: {sizeLimit: 20Gi}
  podDisruptionBudget: {enabled: true, maxUnavailable: 1}
  autoscaling: {enabled: false, minReplicas: 2, maxReplicas: 8, targetCPUUtilizationPercentage: 70, behavior: {}}
  minReadySeconds: 0
controller:
  enabled: false
  settings: {}
  resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 256Mi}}
  updater:
    settings: {}
    resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 1Gi}}
    spill: {sizeLimit: 20Gi}
sync:
  enabled: false
  git: ""
  branch: main
  path: .
  env: prod
  every: 30
  gitTimeout: 60
  policy: {}
  approve: ""
  existingSecret: ""
  tokenSecret: ""
  resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 512Mi}}
test:
  resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 512Mi}}
credentials:
  resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 256Mi}}
