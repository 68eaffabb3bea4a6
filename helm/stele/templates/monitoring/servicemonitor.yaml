{{- if .Values.monitoring.serviceMonitor.enabled }}
{{- $monitor := .Values.monitoring.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "stele.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- mergeOverwrite (include "stele.labels" . | fromYaml) (default dict $monitor.labels) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "stele.selectorLabels" . | nindent 6 }}
      stele/metrics: "true"
  namespaceSelector:
    matchNames:
      - {{ .Release.Namespace | quote }}
  endpoints:
    - port: http
      path: /metrics
      {{- with $monitor.interval }}
      interval: {{ . | quote }}
      {{- end }}
      {{- $security := include "stele.security" . | fromYaml }}
      {{- with $security.tokens }}
      authorization:
        credentials: {name: {{ quote . }}, key: metrics-token}
      {{- end }}
      {{- with $security.server }}
      scheme: https
      tlsConfig:
        serverName: {{ include "stele.host" $ }}
        ca:
          secret: {name: {{ quote . }}, key: ca.crt}
      {{- end }}
      relabelings:
        # The alerts and the dashboard expect one job for all roles.
        - action: replace
          targetLabel: job
          replacement: {{ include "stele.fullname" . | quote }}
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component]
          targetLabel: component
{{- end }}
