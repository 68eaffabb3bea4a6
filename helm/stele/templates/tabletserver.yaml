{{- if eq .Values.mode "cluster" }}
{{- $values := include "stele.role" (list . "tabletserver") | fromYaml }}
{{- $env := dict
      "STELE_MASTERS" (include "stele.masters" .)
      "STELE_ADVERTISE" (printf "$(POD_NAME).%s:7710" (include "stele.domain" (list . "tabletserver"))) }}
{{- $pod := dict "root" . "component" "tabletserver" "values" $values "args" (list "tabletserver") "port" 7710 "env" $env "store" true }}
{{- if dig "settings" "stage_worker" true $values }}
  {{- $_ := set $env "STELE_STAGE_LISTEN" (printf "%s:7711" .Values.listenAddress) }}
  {{- $_ := set $pod "stagePort" 7711 }}
{{- end }}
{{- include "stele.statefulSet" $pod }}
---
{{ include "stele.headlessService" $pod }}
{{- include "stele.disruptionBudget" $pod }}
{{- end }}
