{{- if .Values.ingress.enabled }}
{{- $metadata := dict "name" (include "stele.fullname" .) "namespace" .Release.Namespace "labels" (include "stele.labels" . | fromYaml) }}
{{- include "stele.ingress" (list (toYaml $metadata) .Values.ingress) }}
{{- end }}
