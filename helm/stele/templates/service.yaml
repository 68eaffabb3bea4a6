{{- $component := include "stele.clientComponent" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "stele.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- mergeOverwrite (deepCopy .Values.service.labels) (include "stele.labels" . | fromYaml)
          (dict "app.kubernetes.io/component" $component "stele/metrics" "true") | toYaml | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    {{- include "stele.componentLabels" (list . $component) | nindent 4 }}
  ports:
    - name: http
      port: {{ int .Values.service.port }}
      targetPort: http
      {{- with .Values.service.nodePort }}
      nodePort: {{ int . }}
      {{- end }}
    {{- if (.Values.postgres).enabled }}
    - name: postgres
      port: {{ int .Values.postgres.port }}
      targetPort: postgres
      {{- with .Values.postgres.nodePort }}
      nodePort: {{ int . }}
      {{- end }}
    {{- end }}
