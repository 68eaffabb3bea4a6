{{- if eq .Values.mode "cluster" }}
{{- $id := list . "gateway" }}
{{- $values := include "stele.role" $id | fromYaml }}
{{- $env := dict "STELE_MASTERS" (include "stele.masters" .) "STELE_NAME" "$(POD_NAME)" "STELE_POD_RUNNERS" (toString .Values.controller.enabled) }}
{{- $pod := dict "root" . "component" "gateway" "values" $values "args" (list "gateway") "port" 8080 "env" $env }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "stele.metadata" $id | nindent 2 }}
spec:
  {{- if not $values.autoscaling.enabled }}
  replicas: {{ int $values.replicas }}
  {{- end }}
  minReadySeconds: {{ int $values.minReadySeconds }}
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 0
      maxSurge: 1
  selector:
    matchLabels:
      {{- include "stele.componentLabels" $id | nindent 6 }}
  template:
    {{- include "stele.pod" $pod | nindent 4 }}
{{- include "stele.disruptionBudget" $pod }}
{{- with $values.autoscaling }}
{{- if .enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  {{- include "stele.metadata" $id | nindent 2 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: {{ include "stele.fullname" $ }}-gateway
  minReplicas: {{ int .minReplicas }}
  maxReplicas: {{ int .maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target:
          type: Utilization
          averageUtilization: {{ int .targetCPUUtilizationPercentage }}
  {{- with .behavior }}
  behavior:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
