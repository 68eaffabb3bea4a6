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

{{- range $component, $spec := $running }}
  {{- if and $spec.replicas (include "stele.restoreFrom" $) }}
    {{- fail "backup.restore.from needs a new release, but this one is running: install another one, or uninstall this one and delete its claims" }}
  {{- end }}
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

{{- /* Authentication is on by default, but an upgrade must not lock out the clients of an open release unasked. */}}
{{- $security := include "stele.security" . | fromYaml }}
{{- with $running.master | default $running.standalone }}
  {{- $env := (first .template.spec.containers).env }}
  {{- $hasAuth := has (dict "name" "STELE_AUTH" "value" "true") $env }}
  {{- if and (not $hasAuth) (not (hasKey $.Values.auth "enabled")) }}
    {{- fail "this release runs without authentication, but the chart's default turns it on: set auth.enabled=false to keep it as it is, or see \"Secure an existing release\" in docs/guides/kubernetes.md" }}
  {{- end }}
  {{- /* Only pods of adjacent steps can call each other. Stopped masters need no such care. */}}
  {{- $steps := dict "disabled" 0 "accept" 1 "prefer" 2 "require" 3 }}
  {{- $runningMode := regexFind "STELE_CLUSTER_TLS_MODE\",\"value\":\"[a-z]+" (toJson $env) | regexFind "[a-z]*$" | default "disabled" }}
  {{- $distance := sub ($hasAuth | ternary 4 (get $steps $runningMode)) ($security.auth | ternary 4 (get $steps $security.mode)) }}
  {{- if and $running.master .replicas (gt (mul $distance $distance) 1) }}
    {{- fail (printf "old and new pods could not call each other: this release has tls.cluster.mode=%s and auth.enabled=%t; take one step per upgrade, in the order disabled, accept, prefer, require, and then auth.enabled=true" $runningMode $hasAuth) }}
  {{- end }}
{{- end }}
