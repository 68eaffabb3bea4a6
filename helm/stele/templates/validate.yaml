{{- /* The rules that involve several values. values.schema.json checks each value by itself. This file renders nothing. */ -}}
{{- $all := .Values }}
{{- $store := $all.store }}
{{- $roles := dict }}
{{- range list "standalone" "master" "tabletserver" "gateway" "controller" "sync" "test" "credentials" }}
  {{- $_ := set $roles . (include "stele.role" (list $ .) | fromYaml) }}
{{- end }}

{{- /* Mode */}}
{{- if eq $all.mode "standalone" }}
  {{- range $role := list "master" "tabletserver" "gateway" "controller" }}
    {{- range $key, $value := get $all $role | default dict }}
      {{- if or (ne $key "enabled") $value }}
        {{- fail (printf "%s.%s applies only to a cluster: set mode=cluster and store.url, or remove it and configure the section `standalone`" $role $key) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if and $store.url (not $roles.standalone.persistence.enabled) }}
    {{- fail "standalone.persistence.enabled must be true with store.url, because the volume holds the master's state" }}
  {{- end }}
  {{- if and $roles.standalone.restore (not $store.url) }}
    {{- fail "standalone.restore needs store.url, because without it the volume holds the only copy of the data: remove it, and see backup.restore.from" }}
  {{- end }}
{{- else }}
  {{- range $key, $_ := $all.standalone }}
    {{- fail (printf "standalone.%s has no effect with mode=cluster: remove it, and configure master, tabletserver and gateway" $key) }}
  {{- end }}
  {{- if not $store.url }}
    {{- fail "store.url is required with mode=cluster: set it to s3://bucket/prefix, gs://bucket/prefix or az://container/prefix" }}
  {{- end }}
{{- end }}

{{- /* Object store */}}
{{- $bucketUrl := include "stele.bucketUrl" . }}
{{- $scheme := regexFind "^[a-z0-9]+" $bucketUrl }}
{{- $given := mergeOverwrite (omit $store "url" "gcsKey" "caBundle") (dict "gcsKey.secret" $store.gcsKey.secret "caBundle.configMap" $store.caBundle.configMap) }}
{{- $schemes := dict "endpoint" (list "s3" "az") "region" (list "s3") "kmsKey" (list "s3" "gs") "azureAccount" (list "az") "gcsKey.secret" (list "gs") }}
{{- range $key, $value := $given }}
  {{- if and $value (not $scheme) }}
    {{- fail (printf "store.%s has no effect without store.url: set the URL of the bucket, or remove it" $key) }}
  {{- else if and $value (hasKey $schemes $key) (not (has $scheme (get $schemes $key | default list))) }}
    {{- fail (printf "store.%s applies only to %s:// URLs, but the URL is %s: remove it" $key (join ":// and " (get $schemes $key)) $bucketUrl) }}
  {{- end }}
{{- end }}
{{- if and (hasPrefix "http://" $store.endpoint) (not $store.allowHttp) }}
  {{- fail (printf "store.endpoint %s has no TLS: use https://, or set store.allowHttp=true" $store.endpoint) }}
{{- end }}
{{- if and (eq $scheme "az") (not $store.azureAccount) (not $store.existingSecret) }}
  {{- fail "store.azureAccount is required with an az:// URL: set it, or put AZURE_STORAGE_ACCOUNT_NAME into store.existingSecret" }}
{{- end }}
{{- if and $all.serviceAccount.annotations (not $all.serviceAccount.create) }}
  {{- fail "serviceAccount.annotations has no effect with serviceAccount.create=false: annotate your own service account" }}
{{- end }}

{{- /* Backups */}}
{{- with $all.backup }}
  {{- $restore := .restore | default dict }}
  {{- range $name, $url := dict "backup.location" .location "backup.restore.from" $restore.from }}
    {{- if and $url $store.url }}
      {{- $own := printf "%s/" (trimSuffix "/" $store.url) }}
      {{- $other := printf "%s/" (trimSuffix "/" $url) }}
      {{- if or (hasPrefix $own $other) (hasPrefix $other $own) }}
        {{- fail (printf "%s overlaps store.url: name a folder in another bucket" $name) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if and (or $restore.at $restore.id) (not $restore.from) }}
    {{- fail "backup.restore.at and backup.restore.id have no effect without backup.restore.from: set the repository's URL, or remove them" }}
  {{- end }}
  {{- if and $restore.at $restore.id }}
    {{- fail "backup.restore.at and backup.restore.id exclude each other: remove one" }}
  {{- end }}
  {{- if and $restore.from (not $roles.standalone.persistence.enabled) }}
    {{- fail "backup.restore.from writes to the pod's volume: set standalone.persistence.enabled=true" }}
  {{- end }}
{{- end }}

{{- /* Connectors */}}
{{- $connectorPods := include "stele.connectorPods" . | fromYaml }}
{{- $runBy := dict }}
{{- range $name, $values := $connectorPods }}
  {{- $path := printf "connectors.pods.%s" $name }}
  {{- $_ := set $roles $path $values }}
  {{- if eq $all.mode "standalone" }}
    {{- fail (printf "%s applies only to a cluster: set mode=cluster and store.url, or let the standalone pod run the connectors" $path) }}
  {{- end }}
  {{- if not (regexMatch "^[a-z]([-a-z0-9]{0,11}[a-z0-9])?$" $name) }}
    {{- fail (printf "%s has an invalid name: use up to 13 lower-case letters, digits and hyphens, starting with a letter" $path) }}
  {{- end }}
  {{- if and (gt (len $connectorPods) 1) (not $values.only) }}
    {{- fail (printf "%s would also run the connectors of the other pods: list its own in `only`" $path) }}
  {{- end }}
  {{- range $values.only }}
    {{- if hasKey $runBy . }}
      {{- fail (printf "%s.only lists %s, which %s already runs: remove one, and raise `replicas` for a standby" $path . (get $runBy .)) }}
    {{- end }}
    {{- $_ := set $runBy . $path }}
  {{- end }}
  {{- if and (hasKey $values "egress") (not $all.networkPolicy.enabled) }}
    {{- fail (printf "%s.egress needs networkPolicy.enabled: set it, or remove the rules" $path) }}
  {{- end }}
{{- end }}

{{- /* Roles */}}
{{- with $roles.master }}
  {{- if gt (int .podDisruptionBudget.maxUnavailable) (max 1 (div .replicas 2)) }}
    {{- fail "master.podDisruptionBudget.maxUnavailable would allow the loss of the quorum: keep it below half of master.replicas" }}
  {{- end }}
{{- end }}
{{- with $roles.tabletserver }}
  {{- if and (not (kindIs "invalid" .drainedTo)) (ne (int .drainedTo) (int .replicas)) }}
    {{- fail (printf "tabletserver.drainedTo (%d) differs from tabletserver.replicas (%d): remove it, or drain the servers that go and set both to the same number" (int .drainedTo) (int .replicas)) }}
  {{- end }}
  {{- if eq (.settings.log | default "object") "replicated" }}
    {{- if not .persistence.enabled }}
      {{- fail "tabletserver.settings.log=replicated keeps the newest writes on the pods' volumes: set tabletserver.persistence.enabled=true" }}
    {{- end }}
    {{- if lt (int .replicas) 3 }}
      {{- fail "tabletserver.settings.log=replicated needs three servers: set tabletserver.replicas to at least 3" }}
    {{- end }}
  {{- end }}
  {{- if and (eq (.settings.log | default "object") "disk") (not .persistence.enabled) }}
    {{- fail "tabletserver.settings.log=disk keeps the WAL on the pod's volume: set tabletserver.persistence.enabled=true" }}
  {{- end }}
  {{- if and .settings.stage_memory_bytes (not (dig "stage_worker" true .settings)) }}
    {{- fail "tabletserver.settings.stage_memory_bytes has no effect with tabletserver.settings.stage_worker=false: remove one of them" }}
  {{- end }}
  {{- if and .settings.stage_memory_bytes (ge (int64 .settings.stage_memory_bytes) (include "stele.bytes" .resources.limits.memory | int64)) }}
    {{- fail "tabletserver.settings.stage_memory_bytes does not fit into tabletserver.resources.limits.memory, which the worker shares with the server: lower it, or raise the limit" }}
  {{- end }}
  {{- if and .persistence.storageClass (not .persistence.enabled) }}
    {{- fail "tabletserver.persistence.storageClass has no effect on an emptyDir: set tabletserver.persistence.enabled=true" }}
  {{- end }}
{{- end }}
{{- with $roles.gateway.autoscaling }}
  {{- if and .enabled (hasKey ($all.gateway | default dict) "replicas") }}
    {{- fail "gateway.replicas has no effect with gateway.autoscaling.enabled: remove it, and set gateway.autoscaling.minReplicas" }}
  {{- end }}
  {{- if gt (int .minReplicas) (int .maxReplicas) }}
    {{- fail "gateway.autoscaling.minReplicas exceeds gateway.autoscaling.maxReplicas: raise the maximum" }}
  {{- end }}
{{- end }}
{{- $_ := set $roles "controller.updater" $roles.controller.updater }}
{{- range $role, $values := $roles }}
  {{- $memory := $values.resources }}
  {{- if gt (include "stele.bytes" $memory.requests.memory | int64) (include "stele.bytes" $memory.limits.memory | int64) }}
    {{- fail (printf "%s.resources.requests.memory (%v) exceeds the limit (%v): set both" $role $memory.requests.memory $memory.limits.memory) }}
  {{- end }}
  {{- if and $values.spill (gt (dig "settings" "spill_bytes" 0 $values | int64) (dig "spill" "sizeLimit" 0 $values | include "stele.bytes" | int64)) }}
    {{- fail (printf "%s.settings.spill_bytes exceeds %s.spill.sizeLimit, at which the pod is evicted: raise the limit" $role $role) }}
  {{- end }}
  {{- $cache := dig "settings" "disk_cache_bytes" (eq $role "tabletserver" | ternary 1073741824 0) $values | int64 }}
  {{- if and $cache (ge $cache (include "stele.bytes" $values.persistence.size | int64)) }}
    {{- fail (printf "%s.settings.disk_cache_bytes (%d) does not fit into %s.persistence.size: lower it, or raise the size" $role $cache $role) }}
  {{- end }}
  {{- $delay := dig "settings" "shutdown_delay_seconds" 0 $values | int64 }}
  {{- if and $delay $values.terminationGracePeriodSeconds (le (int64 $values.terminationGracePeriodSeconds) $delay) }}
    {{- fail (printf "%s.terminationGracePeriodSeconds must exceed the shutdown delay of %d s: raise it" $role $delay) }}
  {{- end }}
  {{- range $key, $_ := $values.podLabels }}
    {{- if has $key (list "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component") }}
      {{- fail (printf "%s.podLabels sets %s, by which the chart selects its pods: use another label" $role $key) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Sync */}}
{{- with $roles.sync }}
  {{- if and .enabled (not .git) }}
    {{- fail "sync.git is required with sync.enabled: set it to the URL of the repository" }}
  {{- end }}
  {{- if regexMatch "^https?://[^/]*@" .git }}
    {{- fail "sync.git contains credentials, which would show in the pod's arguments: move them to the key `netrc` of sync.existingSecret" }}
  {{- end }}
  {{- if and .enabled (include "stele.isSsh" .git) (not .existingSecret) }}
    {{- fail "sync.existingSecret is required for SSH: name a Secret with the keys `ssh-privatekey` and `known_hosts`" }}
  {{- end }}
{{- end }}

{{- /* Network */}}
{{- if and $all.ingress.enabled (not $all.ingress.hosts) }}
  {{- fail "ingress.hosts is required with ingress.enabled: list at least one host name" }}
{{- end }}
{{- range $name, $value := dict "console.ingress.enabled" $all.console.ingress.enabled "console.service.annotations" $all.console.service.annotations "networkPolicy.console" $all.networkPolicy.console }}
  {{- if and $value (eq $all.mode "standalone") }}
    {{- fail (printf "%s applies only to a cluster: remove it, because the standalone pod serves the console on its client port" $name) }}
  {{- end }}
{{- end }}
{{- if $all.console.ingress.enabled }}
  {{- if not $all.console.enabled }}
    {{- fail "console.ingress.enabled needs the console's Service: set console.enabled=true" }}
  {{- end }}
  {{- if not $all.console.ingress.hosts }}
    {{- fail "console.ingress.hosts is required with console.ingress.enabled: list at least one host name" }}
  {{- end }}
  {{- range $all.console.ingress.hosts }}
    {{- if and $all.ingress.enabled (has . $all.ingress.hosts) }}
      {{- fail (printf "console.ingress.hosts and ingress.hosts both list %s: give the console a host name of its own" .) }}
    {{- end }}
  {{- end }}
  {{- if and $all.networkPolicy.enabled (not $all.networkPolicy.console) }}
    {{- fail "networkPolicy.console is empty, so the ingress controller could not reach the console: list the peers that run it" }}
  {{- end }}
{{- end }}
{{- if and $all.service.nodePort (eq $all.service.type "ClusterIP") }}
  {{- fail "service.nodePort has no effect with service.type=ClusterIP: use the type NodePort or LoadBalancer" }}
{{- end }}
{{- with $all.postgres }}
  {{- if and .nodePort (or (not .enabled) (eq $all.service.type "ClusterIP")) }}
    {{- fail "postgres.nodePort needs postgres.enabled, and service.type NodePort or LoadBalancer: set both, or remove it" }}
  {{- end }}
  {{- if and .enabled (eq (int .port) (int $all.service.port)) }}
    {{- fail "postgres.port equals service.port, but both are ports of one Service: change one of them" }}
  {{- end }}
{{- end }}
{{- if and $all.service.loadBalancerSourceRanges (ne $all.service.type "LoadBalancer") }}
  {{- fail "service.loadBalancerSourceRanges needs service.type=LoadBalancer: change the type, or remove it" }}
{{- end }}
{{- if and $all.networkPolicy.enabled (not $all.networkPolicy.monitoring) (or $all.monitoring.serviceMonitor.enabled $all.monitoring.podAnnotations) }}
  {{- fail "networkPolicy.monitoring is empty, so Prometheus could not scrape the pods: list the peers that run it" }}
{{- end }}

{{- /* Authentication and TLS */}}
{{- $security := include "stele.security" . | fromYaml }}
{{- if and (eq $all.mode "standalone") (or $all.tls.cluster.mode $all.tls.cluster.existingSecret $all.tls.cluster.issuerRef) }}
  {{- fail "tls.cluster applies only to a cluster: remove it, because the standalone pod exposes no RPC port" }}
{{- end }}
{{- if and (eq $all.mode "cluster") $security.auth (ne $security.mode "require") }}
  {{- fail (printf "tls.cluster.mode=%s leaves the RPC ports open, which would bypass authentication: use require, or set auth.enabled=false" $security.mode) }}
{{- end }}
{{- range $kind, $values := $all.tls }}
  {{- if and $values.existingSecret $values.issuerRef }}
    {{- fail (printf "tls.%s.existingSecret and tls.%s.issuerRef exclude each other: remove one" $kind $kind) }}
  {{- end }}
  {{- if and (or $values.existingSecret $values.issuerRef $values.hosts) (not (get $security $kind)) }}
    {{- fail (printf "tls.%s configures a certificate that is not used: set %s" $kind (eq $kind "server" | ternary "tls.server.enabled=true" "tls.cluster.mode")) }}
  {{- end }}
{{- end }}
{{- range $key, $value := $all.auth.oidc }}
  {{- if and $value (not (and $security.auth $all.auth.oidc.issuer)) }}
    {{- fail (printf "auth.oidc.%s needs auth.enabled and auth.oidc.issuer: set both, or remove it" $key) }}
  {{- end }}
{{- end }}
{{- if and $all.auth.oidc.issuer (not $all.auth.oidc.clientId) (not $all.auth.oidc.audiences) }}
  {{- fail "auth.oidc.issuer needs auth.oidc.clientId or auth.oidc.audiences, so that tokens for other services are refused" }}
{{- end }}
{{- with $all.auth.oidc }}
  {{- if and (or .scopes .existingSecret) (not .clientId) }}
    {{- fail "auth.oidc.scopes and auth.oidc.existingSecret are for logins: set auth.oidc.clientId, or remove them" }}
  {{- end }}
  {{- if and .serviceClaim (or (not .audiences) (eq (.userClaim | default "sub") "sub")) }}
    {{- fail "auth.oidc.serviceClaim has no effect: set auth.oidc.audiences, and an auth.oidc.userClaim other than sub" }}
  {{- end }}
{{- end }}
