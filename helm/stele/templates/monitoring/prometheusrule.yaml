{{- if .Values.monitoring.prometheusRule.enabled }}
{{- $rule := .Values.monitoring.prometheusRule }}
{{- /* Each selector in the file has one of these two matchers. Replacing them restricts the rules to this release. */}}
{{- $release := printf "namespace=%q, job=%q" .Release.Namespace (include "stele.fullname" .) }}
{{- $groups := (.Files.Get "files/alerts.yaml" | fromYaml).groups }}
{{- range $groups }}
{{- range .rules }}
{{- $_ := set . "expr" (.expr | replace `job!=""` $release | replace `job=~".*stele.*"` $release) }}
{{- if $rule.runbookUrl }}
{{- $_ := set .annotations "runbook_url" (printf "%s#%s" $rule.runbookUrl (lower .alert)) }}
{{- end }}
{{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "stele.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- mergeOverwrite (include "stele.labels" . | fromYaml) (default dict $rule.labels) | toYaml | nindent 4 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
