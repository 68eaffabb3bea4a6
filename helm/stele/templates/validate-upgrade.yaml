{{- /*
Refuses changes that would break the running release. This is the only file that reads from Kubernetes. It must render
nothing and change no value, so that `helm template`, which sees no StatefulSets, gives the same manifests as an upgrade.
*/ -}}
{{- $running := dict }}
{{- range $component := list "standalone" "master" "tabletserver" }}
  {{- $name := (include "stele.metadata" (list $ $component) | fromYaml).name }}
  {{- $found := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name }}
  {{- if eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" $found) $.Release.Name }}
    {{- $_ := set $running $component $found.spec }}
  {{- end }}
{{- end }}

{{- $mode := hasKey $running "standalone" | ternary "standalone" "cluster" }}
{{- if and $running (ne $mode .Values.mode) }}
  {{- fail (printf "mode cannot change from %s to %s, because the data would not move: keep mode=%s, or install a second release and move the tables with backups" $mode .Values.mode $mode) }}
{{- end }}

{{- /* A restore stops all masters and builds a new Raft group, which may have any size. */}}
{{- with $running.master }}
  {{- $values := include "stele.role" (list $ "master") | fromYaml }}
  {{- $from := int .replicas }}
  {{- $to := int $values.replicas }}
  {{- if and (not $values.restore) (le (mul 2 $to) $from) }}
    {{- $advice := le $from 3 | ternary (printf "keep master.replicas=%d" $from) "remove two masters per upgrade, and keep at least 3" }}
    {{- fail (printf "master.replicas cannot go from %d to %d, because the remaining masters would have no quorum: %s" $from $to $advice) }}
  {{- end }}
{{- end }}

{{- /* The setting of the running servers counts, because an upgrade may change it too. */}}
{{- with $running.tabletserver }}
  {{- $values := include "stele.role" (list $ "tabletserver") | fromYaml }}
  {{- $from := int .replicas }}
  {{- $to := int $values.replicas }}
  {{- $disk := has (dict "name" "STELE_LOG_KIND" "value" "disk") (first .template.spec.containers).env }}
  {{- if and $disk (lt $to $from) (kindIs "invalid" $values.drainedTo) }}
    {{- fail (printf "tabletserver.replicas cannot go from %d to %d with log=disk, because the tablets of a removed server would be unavailable: run `stele admin drain` for the pods numbered %d and above, wait until it prints that each is empty, then set tabletserver.drainedTo=%d" $from $to $to $to) }}
  {{- end }}
{{- end }}
