{{/* Takes the root context. Prints the values of each connector Deployment by name, merged over its defaults, as YAML. */}}
{{- define "stele.connectorPods" -}}
{{- $connectors := .Values.connectors | default dict -}}
{{- $pods := dict -}}
{{- range $name, $values := $connectors.pods -}}
  {{- $defaults := fromYaml "{replicas: 1, resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 2Gi}}}" -}}
  {{- $_ := set $pods $name (mergeOverwrite $defaults (omit $connectors "pods" | deepCopy) (deepCopy $values)) -}}
{{- end -}}
{{- toYaml $pods -}}
{{- end -}}

{{/* Takes the argument of "stele.pod". Prints `existingSecret`, `envSecret` and `exportLocations` if the pod runs connectors. */}}
{{- define "stele.connectorAccess" -}}
{{- $access := dict -}}
{{- if hasPrefix "connector-" .component -}}
  {{- $access = .values -}}
{{- else if and (eq .component (include "stele.clientComponent" .root)) (dig "settings" "connectors" true .values) -}}
  {{- $access = .root.Values.connectors | default dict -}}
{{- end -}}
{{- pick $access "existingSecret" "envSecret" "exportLocations" | toYaml -}}
{{- end -}}
