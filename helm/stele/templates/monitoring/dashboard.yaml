{{- if .Values.monitoring.dashboard.enabled }}
{{- $dashboard := .Values.monitoring.dashboard }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- /* Releases of the same name in different namespaces may share the dashboard's namespace. */}}
  name: {{ include "stele.fullname" . }}{{ if $dashboard.namespace }}-{{ .Release.Namespace }}{{ end }}-dashboard
  namespace: {{ default .Release.Namespace $dashboard.namespace | quote }}
  labels:
    {{- mergeOverwrite (include "stele.labels" . | fromYaml) (default dict $dashboard.labels) | toYaml | nindent 4 }}
data:
  # Grafana's sidecar names the file after this key, so several releases provision the dashboard only once.
  stele.json: |
    {{- .Files.Get "files/dashboard.json" | trim | nindent 4 }}
{{- end }}
