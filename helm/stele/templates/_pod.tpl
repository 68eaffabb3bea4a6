{{/*
The pod of every component. The helpers of this file take a dict:

  root, component   the root context, and the value of the component label
  values            the role's values, merged over its defaults
  args              the arguments of `stele`
  port              the port of probes and metrics, if the process has one
  stagePort         the port of the stage worker, if the pod has one
  env               variables, as a dict; they may refer to $(POD_NAME)
  volumes           a dict from name to {path, source, subPath, readOnly}; no source means a volume claim template
  store             whether the pod gets the object store and its credentials
  account, token    the service account, and whether its API token is mounted
  annotations       annotations of the pod
  restartPolicy     default: Always
  steps             a list of {name, args} that run before the main container
*/}}
{{- define "stele.pod" -}}
{{- $root := .root -}}
{{- $values := .values -}}
{{- $volumes := include "stele.volumes" . | fromYaml -}}
metadata:
  labels:
    {{- mergeOverwrite (dict) (.store | default false | ternary $root.Values.store.podLabels dict) ($values.podLabels | default dict)
          (include "stele.labels" $root | fromYaml | include "stele.podLabels" | fromYaml) (dict "app.kubernetes.io/component" .component)
        | toYaml | nindent 4 }}
  {{- $scrape := dict }}
  {{- if and .port $root.Values.monitoring.podAnnotations }}
  {{- $scrape = dict "prometheus.io/scrape" "true" "prometheus.io/port" (toString .port) "prometheus.io/path" "/metrics" "prometheus.io/scheme" (include "stele.scheme" $root) }}
  {{- end }}
  {{- with mergeOverwrite $scrape ($values.podAnnotations | default dict) (.annotations | default dict) }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  serviceAccountName: {{ .store | default false | ternary (include "stele.serviceAccountName" $root) (.account | default $values.serviceAccountName | default "default") | quote }}
  automountServiceAccountToken: {{ or .token (and $root.Values.zoneFromNode (has .component (list "master" "tabletserver"))) | default false }}
  # A Service named "stele" would otherwise add variables such as STELE_PORT.
  enableServiceLinks: false
  {{- if eq .component "sync" }}
  # The pause container then reaps the processes that a timed-out git command leaves behind.
  shareProcessNamespace: true
  {{- end }}
  restartPolicy: {{ .restartPolicy | default "Always" }}
  terminationGracePeriodSeconds: {{ $values.terminationGracePeriodSeconds | default (add 60 (dig "settings" "shutdown_delay_seconds" 0 $values)) | int64 }}
  securityContext:
    {{- toYaml $root.Values.podSecurityContext | nindent 4 }}
  {{- with $root.Values.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with pick $values "nodeSelector" "tolerations" "priorityClassName" "topologySpreadConstraints" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- $spreads := and (hasKey $values "replicas") (not (hasKey $values "topologySpreadConstraints")) }}
  {{- $affinity := deepCopy ($values.affinity | default dict) }}
  {{- if and $spreads (not (hasKey $affinity "podAntiAffinity")) }}
  {{- /* The scheduler ignores both spread constraints on a node without a zone label. */}}
  {{- $selector := dict "matchLabels" (include "stele.componentLabels" (list $root .component) | fromYaml) }}
  {{- $term := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector) }}
  {{- $_ := set $affinity "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list $term)) }}
  {{- end }}
  {{- with $affinity }}
  affinity:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if $spreads }}
  topologySpreadConstraints:
    {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
    - topologyKey: {{ . }}
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          {{- include "stele.componentLabels" (list $root $.component) | nindent 10 }}
    {{- end }}
  {{- end }}
  {{- if or $values.initContainers .steps }}
  initContainers:
    {{- range $values.initContainers }}
    - {{- mergeOverwrite (hasKey . "securityContext" | ternary dict (dict "securityContext" $root.Values.securityContext)) . | toYaml | nindent 6 }}
    {{- end }}
    {{- range .steps }}
    - name: {{ .name }}
      args: {{ toJson .args }}
      {{- include "stele.container" $ | nindent 6 }}
    {{- end }}
  {{- end }}
  containers:
    - name: {{ .component }}
      args: {{ toJson .args }}
      {{- include "stele.container" . | nindent 6 }}
      {{- if .port }}
      ports:
        - name: http
          containerPort: {{ .port }}
        {{- if and ($root.Values.postgres).enabled (eq .component (include "stele.clientComponent" $root)) }}
        - name: postgres
          containerPort: 5432
        {{- end }}
        {{- with .stagePort }}
        - name: stages
          containerPort: {{ . }}
        {{- end }}
      {{- include "stele.probes" . | nindent 6 }}
      {{- end }}
  volumes:
    {{- range $name, $volume := $volumes }}
    {{- with $volume.source }}
    - name: {{ $name }}
      {{- toYaml . | nindent 6 }}
    {{- end }}
    {{- end }}
    {{- with $values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end -}}

{{/* Takes the common labels. It omits the chart's version, so that a new chart restarts only the pods that it changes. */}}
{{- define "stele.podLabels" -}}
{{- omit . "helm.sh/chart" "app.kubernetes.io/version" | toYaml -}}
{{- end -}}

{{/* The fields that all of the pod's Stele containers share. */}}
{{- define "stele.container" -}}
image: {{ include "stele.image" .root | quote }}
imagePullPolicy: {{ .root.Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  {{- toYaml .root.Values.securityContext | nindent 2 }}
resources:
  {{- toYaml .values.resources | nindent 2 }}
{{- $storeSecret := and .store .root.Values.store.existingSecret }}
{{- $connectorSecret := (include "stele.connectorAccess" . | fromYaml).envSecret }}
{{- if or $storeSecret $connectorSecret }}
envFrom:
  {{- with $storeSecret }}
  - secretRef:
      name: {{ quote . }}
  {{- end }}
  {{- with $connectorSecret }}
  - prefix: STELE_SECRET_
    secretRef:
      name: {{ quote . }}
  {{- end }}
{{- end }}
env:
  - name: POD_NAME
    valueFrom:
      fieldRef:
        fieldPath: metadata.name
  {{- $hasZone := false }}
  {{- range .values.extraEnv }}{{ if eq .name "STELE_ZONE" }}{{ $hasZone = true }}{{ end }}{{ end }}
  {{- if and (has .component (list "master" "tabletserver")) (not $hasZone) }}
  {{- if .root.Values.zoneFromNode }}
  - name: NODE_NAME
    valueFrom:
      fieldRef:
        fieldPath: spec.nodeName
  - name: STELE_ZONE
    value: kubernetes-node:$(NODE_NAME)
  {{- else }}
  {{- /* Kubernetes 1.35 and later copy this label from the node. Without it, the variable is empty. */}}
  - name: STELE_ZONE
    valueFrom:
      fieldRef:
        fieldPath: metadata.labels['topology.kubernetes.io/zone']
  {{- end }}
  {{- end }}
  {{- $env := include "stele.env" . | fromYaml }}
  {{- range .values.extraEnv }}{{ $_ := unset $env .name }}{{ end }}
  {{- range $name, $value := $env }}
  - name: {{ $name }}
    value: {{ quote $value }}
  {{- end }}
  {{- with .values.extraEnv }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
volumeMounts:
  {{- range $name, $volume := include "stele.volumes" . | fromYaml }}
  - name: {{ $name }}
    mountPath: {{ $volume.path }}
    {{- with pick $volume "subPath" "readOnly" }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- end }}
  {{- with .values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end -}}

{{/*
Liveness never depends on another pod. A role listens only after it has reached the masters, so startup may take 10 minutes.
All gateways are unready while the masters elect a leader, so they leave the Service only after 20 s.
*/}}
{{- define "stele.probes" -}}
{{- $health := dict "path" "/healthz" "port" "http" -}}
{{- $probes := dict
      "startupProbe" (dict "httpGet" $health "periodSeconds" 2 "timeoutSeconds" 2 "failureThreshold" 300)
      "livenessProbe" (dict "httpGet" $health "periodSeconds" 10 "timeoutSeconds" 5 "failureThreshold" 6)
      "readinessProbe" (dict "httpGet" (dict "path" "/readyz" "port" "http") "periodSeconds" 2 "timeoutSeconds" 2
        "failureThreshold" (has .component (list "gateway" "standalone") | ternary 10 3)) -}}
{{- range $name, $default := $probes }}
{{- with hasKey $.values $name | ternary (get $.values $name) $default }}
{{ $name }}:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end -}}

{{/* All volumes of the pod, in the form of the argument `volumes`. */}}
{{- define "stele.volumes" -}}
{{- $volumes := merge (deepCopy (.volumes | default dict)) (include "stele.podSecurity" . | fromYaml).volumes ((include "stele.podBackup" . | fromYaml).volumes | default dict) -}}
{{- $_ := set $volumes "tmp" (dict "path" "/tmp" "source" (dict "emptyDir" (dict "sizeLimit" "1Gi"))) -}}
{{- with .values.spill -}}
{{- $_ := set $volumes "spill" (dict "path" "/var/spill/stele" "source" (dict "emptyDir" (dict "sizeLimit" .sizeLimit))) -}}
{{- end -}}
{{- with (include "stele.connectorAccess" . | fromYaml).existingSecret -}}
{{- $_ := set $volumes "connector-secrets" (dict "path" "/run/secrets/stele" "readOnly" true "source" (dict "secret" (dict "secretName" .))) -}}
{{- end -}}
{{- if .store -}}
{{- $store := .root.Values.store -}}
{{- with $store.gcsKey.secret -}}
{{- $source := dict "secretName" . "items" (list (dict "key" $store.gcsKey.key "path" "key.json")) -}}
{{- $_ := set $volumes "gcs-key" (dict "path" "/etc/stele/gcs" "readOnly" true "source" (dict "secret" $source)) -}}
{{- end -}}
{{- with $store.caBundle.configMap -}}
{{- $source := dict "name" . "items" (list (dict "key" $store.caBundle.key "path" "ca.crt")) -}}
{{- $_ := set $volumes "store-ca" (dict "path" "/etc/stele/ca" "readOnly" true "source" (dict "configMap" $source)) -}}
{{- end -}}
{{- end -}}
{{- toYaml $volumes -}}
{{- end -}}
