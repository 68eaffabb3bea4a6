{{- if .Values.sync.enabled }}
{{- $id := list . "sync" }}
{{- $name := printf "%s-sync" (include "stele.fullname" .) }}
{{- $values := include "stele.role" $id | fromYaml }}
{{- $args := list "derived" "sync" (print "--git=" $values.git) (print "--branch=" $values.branch) (print "--path=" $values.path)
      (print "--env=" $values.env) (print "--every=" (int64 $values.every)) (print "--git-timeout=" (int64 $values.gitTimeout))
      "--policy=/etc/stele/sync/policy.yaml" }}
{{- with $values.approve }}{{ $args = append $args (print "--approve=" .) }}{{ end }}
{{- if eq .Values.logging.format "json" }}{{ $args = append $args "--json" }}{{ end }}
{{- $env := dict "STELE_URL" (include "stele.url" .) "HOME" "/tmp" }}
{{- $config := dict "configMap" (dict "name" $name) }}
{{- $volumes := dict "config" (dict "path" "/etc/stele/sync" "readOnly" true "source" $config) }}
{{- $ssh := include "stele.isSsh" $values.git }}
{{- /* Credentials are files that git and ssh find by themselves, so they appear in no argument and need no helper script. */}}
{{- with $values.existingSecret }}
  {{- $items := list (dict "key" "netrc" "path" ".netrc") }}
  {{- if $ssh }}
    {{- $items = list (dict "key" "ssh-privatekey" "path" "identity") (dict "key" "known_hosts" "path" "known_hosts") }}
    {{- $_ := set $volumes "ssh-config" (dict "path" "/etc/ssh/ssh_config" "subPath" "ssh_config" "readOnly" true "source" $config) }}
  {{- else }}
    {{- $_ := set $env "HOME" "/etc/stele/git" }}
  {{- end }}
  {{- $secret := dict "secretName" . "items" $items "defaultMode" 0440 }}
  {{- $_ := set $volumes "git" (dict "path" "/etc/stele/git" "readOnly" true "source" (dict "secret" $secret)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "stele.metadata" $id | nindent 2 }}
data:
  policy.yaml: {{ toJson $values.policy | quote }}
  {{- if $ssh }}
  ssh_config: |
    BatchMode yes
    IdentitiesOnly yes
    IdentityFile /etc/stele/git/identity
    StrictHostKeyChecking yes
    UpdateHostKeys no
    UserKnownHostsFile /etc/stele/git/known_hosts
  {{- end }}
---
{{ include "stele.singleton" (dict "root" . "component" "sync" "values" $values "args" $args "env" $env "volumes" $volumes
     "annotations" (dict "checksum/policy" (toJson $values.policy | sha256sum))) }}
{{- end }}
