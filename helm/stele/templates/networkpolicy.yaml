{{- /* A rule with an empty `from` admits everyone, so a rule without peers is omitted. */ -}}
{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "stele.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "stele.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "stele.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # The roles call each other. For the console, masters also read system tables from tablet servers.
    # This is the only rule that admits calls to stage workers.
    - from:
        - podSelector:
            matchLabels:
              {{- include "stele.selectorLabels" . | nindent 14 }}
    {{- with .Values.networkPolicy.clients }}
    # Only gateways and the standalone pod listen on these ports.
    - ports:
        - port: 8080
        {{- if ($.Values.postgres).enabled }}
        - port: 5432
        {{- end }}
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with .Values.networkPolicy.console }}
    # Only masters listen on this port.
    - ports:
        - port: 7700
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - ports:
        - port: http
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
