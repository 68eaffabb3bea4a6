{{/* Backups of the cluster. A release that is upgraded with --reuse-values may lack the section `backup`. */}}

{{/* The repository from which the release is being restored, if any. Takes the root context. */}}
{{- define "stele.restoreFrom" -}}
{{- dig "restore" "from" "" (.Values.backup | default dict) -}}
{{- end -}}

{{/* The URL to which the credentials of `store` apply. A standalone pod may need them only for backups. Takes the root context. */}}
{{- define "stele.bucketUrl" -}}
{{- .Values.store.url | default (.Values.backup).location | default (include "stele.restoreFrom" .) -}}
{{- end -}}

{{/* The variables and volumes that a pod needs for backups, as YAML. Takes the argument of "stele.pod". */}}
{{- define "stele.podBackup" -}}
{{- $backup := has .component (list "standalone" "master" "restore") | ternary (.root.Values.backup | default dict) dict -}}
env:
  {{- if $backup.location }}
  {{- $names := dict "location" "LOCATION" "every" "EVERY" "keep" "KEEP" "bytesPerSecond" "BYTES_PER_SECOND" "pointInTime" "POINT_IN_TIME" }}
  {{- if $backup.continuous }}
  STELE_BACKUP_CONTINUOUS: "true"
  {{- end }}
  {{- range $key, $name := $names }}
  {{- if hasKey $backup $key }}
  STELE_BACKUP_{{ $name }}: {{ include "stele.text" (get $backup $key) | quote }}
  {{- end }}
  {{- end }}
  {{- end }}
  {{- with $backup.keySecret }}
  STELE_BACKUP_KEY_FILE: /etc/stele/backup/backup-key
volumes:
  backup-key:
    path: /etc/stele/backup
    readOnly: true
    source: {secret: {secretName: {{ quote . }}, items: [{key: backup-key, path: backup-key}]}}
  {{- end }}
{{- end -}}
