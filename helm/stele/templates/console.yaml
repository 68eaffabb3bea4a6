{{- /* The admin console on the masters. Their port also carries RPC, so this Service is never a NodePort or a LoadBalancer. */ -}}
{{- if and (eq .Values.mode "cluster") .Values.console.enabled }}
{{- $metadata := include "stele.metadata" (list . "console") }}
apiVersion: v1
kind: Service
metadata:
  {{- $metadata | nindent 2 }}
  {{- with .Values.console.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: ClusterIP
  # Without a quorum no master is ready, and the console must still open.
  publishNotReadyAddresses: true
  selector:
    {{- include "stele.componentLabels" (list . "master") | nindent 4 }}
  ports:
    - name: http
      port: {{ int .Values.console.service.port }}
      targetPort: http
{{- if .Values.console.ingress.enabled }}
---
{{ include "stele.ingress" (list $metadata .Values.console.ingress) }}
{{- end }}
{{- end }}
