{{- if eq .Values.mode "cluster" }}
{{- $values := include "stele.role" (list . "master") | fromYaml }}
{{- $env := dict
      "STELE_BOOTSTRAP" "true"
      "STELE_MASTERS" (include "stele.masters" .)
      "STELE_ADVERTISE" (printf "$(POD_NAME).%s:7700" (include "stele.domain" (list . "master"))) }}
{{- $pod := dict "root" . "component" "master" "values" $values "args" (list "master") "port" 7700 "env" $env "store" true }}
{{- include "stele.statefulSet" $pod }}
---
{{ include "stele.headlessService" $pod }}
{{- include "stele.disruptionBudget" $pod }}
{{- end }}
