{{/* All environment variables of a pod, as a YAML map of strings. Takes the argument of "stele.pod". */}}
{{- define "stele.env" -}}
{{- $all := .root.Values -}}
{{- $env := merge (deepCopy (.env | default dict)) (include "stele.podSecurity" . | fromYaml).env ((include "stele.podBackup" . | fromYaml).env | default dict) -}}
{{- $_ := set $env "STELE_LOG_FORMAT" $all.logging.format -}}
{{- with $all.logging.filter }}{{ $_ := set $env "STELE_LOG" . }}{{ end -}}
{{- if .port -}}
  {{- $_ := set $env "STELE_LISTEN" (printf "%s:%d" $all.listenAddress .port) -}}
  {{- with $all.tracing.endpoint -}}
    {{- $_ := set $env "OTEL_EXPORTER_OTLP_ENDPOINT" . -}}
    {{- $_ := set $env "OTEL_SERVICE_NAME" (printf "stele-%s" $.component) -}}
    {{- $_ := set $env "OTEL_RESOURCE_ATTRIBUTES" (printf "k8s.namespace.name=%s,k8s.pod.name=$(POD_NAME)" $.root.Release.Namespace) -}}
    {{- $_ := set $env "OTEL_TRACES_SAMPLER" "parentbased_traceidratio" -}}
    {{- $_ := set $env "OTEL_TRACES_SAMPLER_ARG" (toJson $all.tracing.sampleRatio) -}}
  {{- end -}}
{{- end -}}
{{- if eq .component (include "stele.clientComponent" .root) -}}
  {{- $_ := set $env "STELE_PG_LISTEN" (($all.postgres).enabled | default false | ternary (printf "%s:5432" $all.listenAddress) "off") -}}
{{- end -}}
{{- if and $all.monitoring.selfMetrics (has .component (list "standalone" "master" "tabletserver" "gateway")) -}}
  {{- $_ := set $env "STELE_SELF_METRICS" "true" -}}
{{- end -}}
{{- with include "stele.connectorAccess" . | fromYaml -}}
  {{- if .existingSecret }}{{ $_ := set $env "STELE_CONNECTOR_SECRETS_DIR" "/run/secrets/stele" }}{{ end -}}
  {{- with .exportLocations }}{{ $_ := set $env "STELE_EXPORT_LOCATIONS" (join "," .) }}{{ end -}}
{{- end -}}
{{- with .values.spill -}}
  {{- /* The kubelet evicts a pod whose emptyDir is full. A query that reaches `spill_bytes` fails alone. */ -}}
  {{- $_ := set $env "STELE_SPILL_DIR" "/var/spill/stele" -}}
  {{- /* A tablet server has one process that spills, and its limit covers all tasks. */ -}}
  {{- $quarters := eq $.component "tabletserver" | ternary 3 1 -}}
  {{- $_ := set $env "STELE_SPILL_BYTES" (div (include "stele.bytes" .sizeLimit) 4 | mul $quarters | toString) -}}
{{- end -}}
{{- $settings := deepCopy (.values.settings | default dict) -}}
{{- with get (dict (include "stele.clientComponent" .root) $all.ingress "master" $all.console.ingress) .component -}}
  {{- /* Browsers send the public name in `Origin`, also if the ingress controller rewrites `Host`. */ -}}
  {{- $hosts := $settings.allowed_hosts | default list -}}
  {{- range .hosts }}{{ if not (contains "*" .) }}{{ $hosts = append $hosts . }}{{ end }}{{ end -}}
  {{- $_ := set $settings "allowed_hosts" (uniq $hosts) -}}
{{- end -}}
{{- range $name, $value := $settings -}}
  {{- with include "stele.text" $value -}}
    {{- $_ := set $env (eq $name "log" | ternary "STELE_LOG_KIND" (printf "STELE_%s" (upper $name))) . -}}
  {{- end -}}
{{- end -}}
{{- if .store }}{{ $env = mergeOverwrite $env (include "stele.storeEnv" .root | fromYaml) }}{{ end -}}
{{- toYaml $env -}}
{{- end -}}

{{/* The variables of the object store's client. Takes the root context. */}}
{{- define "stele.storeEnv" -}}
{{- $url := include "stele.bucketUrl" . }}
{{- $azure := hasPrefix "az://" $url }}
{{- with .Values.store }}
{{- with .url }}
STELE_STORE: {{ quote . }}
{{- end }}
{{- with .endpoint }}
{{ $azure | ternary "AZURE_STORAGE_ENDPOINT" "AWS_ENDPOINT" }}: {{ quote . }}
{{- end }}
{{- if .allowHttp }}
{{ $azure | ternary "AZURE" (hasPrefix "gs://" $url | ternary "GOOGLE" "AWS") }}_ALLOW_HTTP: "true"
{{- end }}
{{- with .region }}
AWS_REGION: {{ quote . }}
{{- end }}
{{- with .kmsKey }}
{{ hasPrefix "gs://" $url | ternary "GOOGLE_KMS_KEY_NAME" "AWS_SSE_KMS_KEY_ID" }}: {{ quote . }}
{{- end }}
{{- with .azureAccount }}
AZURE_STORAGE_ACCOUNT_NAME: {{ quote . }}
{{- end }}
{{- if .gcsKey.secret }}
GOOGLE_APPLICATION_CREDENTIALS: /etc/stele/gcs/key.json
{{- end }}
{{- if .caBundle.configMap }}
SSL_CERT_FILE: /etc/stele/ca/ca.crt
{{- end }}
{{- end }}
{{- end -}}
