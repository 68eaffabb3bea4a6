{{- if eq .Values.mode "standalone" }}
{{- $values := include "stele.role" (list . "standalone") | fromYaml }}
{{- include "stele.statefulSet" (dict "root" . "component" "standalone" "values" $values "args" (list "up") "port" 8080 "env" dict "store" true) }}
{{- end }}
