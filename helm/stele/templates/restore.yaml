{{- /*
`master.restore` and `standalone.restore` stop the role's pods, and rebuild the master's state on the first one's empty volume.
`backup.restore.from` does the same in a new release, after it has filled the store from a backup.
*/ -}}
{{- $role := eq .Values.mode "cluster" | ternary "master" "standalone" }}
{{- $values := include "stele.role" (list . $role) | fromYaml }}
{{- $from := include "stele.restoreFrom" . }}
{{- if or $values.restore $from }}
{{- $first := printf "%s-0" (include "stele.metadata" (list . $role) | fromYaml).name }}
{{- /* `stele up` keeps the master's state in a subfolder. */}}
{{- $env := dict "STELE_DATA_DIR" "/var/lib/stele/data/master" }}
{{- if eq $role "master" }}
{{- $env = dict
      "STELE_DATA_DIR" "/var/lib/stele/data"
      "STELE_ADVERTISE" (printf "%s.%s:7700" $first (include "stele.domain" (list . "master"))) }}
{{- end }}
{{- $data := dict "path" "/var/lib/stele" "source" (dict "persistentVolumeClaim" (dict "claimName" (printf "data-%s" $first))) }}
{{- $args := list "master" "restore" }}
{{- if $from }}
{{- range $flag, $value := dict "from" $from "at" .Values.backup.restore.at "backup" .Values.backup.restore.id }}
{{- with $value }}{{ $args = append $args (printf "--%s=%s" $flag .) }}{{ end }}
{{- end }}
{{- if not .Values.store.url }}{{ $_ := set $env "STELE_STORE" "/var/lib/stele/data/bucket" }}{{ end }}
# A StatefulSet without replicas creates no claim. It uses this one when it starts.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $first }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "stele.labels" . | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with $values.persistence.storageClass }}
  storageClassName: {{ eq . "-" | ternary "" . | quote }}
  {{- end }}
  resources:
    requests:
      storage: {{ include "stele.text" $values.persistence.size | quote }}
---
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "stele.metadata" (list . "restore") | nindent 2 }}
spec:
  # The first attempts may find a master that is still stopping.
  backoffLimit: 4
  template:
    {{- include "stele.pod" (dict "root" . "component" "restore" "values" (omit $values "replicas" "spill") "args" $args
          "env" $env "volumes" (dict "data" $data) "store" true "restartPolicy" "Never") | nindent 4 }}
{{- end }}
