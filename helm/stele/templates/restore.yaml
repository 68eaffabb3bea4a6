{{- /* `master.restore` stops the masters, and rebuilds their state on the empty volume of the first one. */ -}}
{{- $values := include "stele.role" (list . "master") | fromYaml }}
{{- if $values.restore }}
{{- $first := printf "%s-master-0" (include "stele.fullname" .) }}
{{- $env := dict
      "STELE_DATA_DIR" "/var/lib/stele/data"
      "STELE_ADVERTISE" (printf "%s.%s:7700" $first (include "stele.domain" (list . "master"))) }}
{{- $data := dict "path" "/var/lib/stele" "source" (dict "persistentVolumeClaim" (dict "claimName" (printf "data-%s" $first))) }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "stele.metadata" (list . "restore") | nindent 2 }}
spec:
  # The first attempts may find a master that is still stopping.
  backoffLimit: 4
  template:
    {{- include "stele.pod" (dict "root" . "component" "restore" "values" (omit $values "replicas") "args" (list "master" "restore")
          "env" $env "volumes" (dict "data" $data) "store" true "restartPolicy" "Never") | nindent 4 }}
{{- end }}
