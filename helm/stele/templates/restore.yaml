{{- /* `master.restore` and `standalone.restore` stop the role's pods, and rebuild the master's state on the first one's empty volume. */ -}}
{{- $role := eq .Values.mode "cluster" | ternary "master" "standalone" }}
{{- $values := include "stele.role" (list . $role) | fromYaml }}
{{- if $values.restore }}
{{- $first := printf "%s-0" (include "stele.metadata" (list . $role) | fromYaml).name }}
{{- /* `stele up` keeps the master's state in a subfolder. */}}
{{- $env := dict "STELE_DATA_DIR" "/var/lib/stele/data/master" }}
{{- if eq $role "master" }}
{{- $env = dict
      "STELE_DATA_DIR" "/var/lib/stele/data"
      "STELE_ADVERTISE" (printf "%s.%s:7700" $first (include "stele.domain" (list . "master"))) }}
{{- end }}
{{- $data := dict "path" "/var/lib/stele" "source" (dict "persistentVolumeClaim" (dict "claimName" (printf "data-%s" $first))) }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "stele.metadata" (list . "restore") | nindent 2 }}
spec:
  # The first attempts may find a master that is still stopping.
  backoffLimit: 4
  template:
    {{- include "stele.pod" (dict "root" . "component" "restore" "values" (omit $values "replicas" "spill") "args" (list "master" "restore")
          "env" $env "volumes" (dict "data" $data) "store" true "restartPolicy" "Never") | nindent 4 }}
{{- end }}
