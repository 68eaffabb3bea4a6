{{/* Objects that several components have. The helpers of this file take the argument of "stele.pod". */}}

{{/*
A StatefulSet whose data folder is on a volume claim, or on an emptyDir if persistence is disabled.

Pods start in parallel. With OrderedReady, the first master would wait for a quorum that cannot start, and one
unschedulable tablet server would keep all later ones from restarting. Upgrades still replace one pod at a time.
*/}}
{{- define "stele.statefulSet" -}}
{{- $id := list .root .component -}}
{{- $persistence := .values.persistence -}}
{{- $persistent := dig "enabled" true $persistence -}}
{{- $data := dict "path" "/var/lib/stele" -}}
{{- if not $persistent }}{{ $_ := set $data "source" (dict "emptyDir" (dict "sizeLimit" $persistence.size)) }}{{ end -}}
{{- $_ := set . "volumes" (dict "data" $data) -}}
{{- /* The root of a volume may contain lost+found. */ -}}
{{- $_ := set .env "STELE_DATA_DIR" "/var/lib/stele/data" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "stele.metadata" $id | nindent 2 }}
spec:
  serviceName: {{ (include "stele.metadata" $id | fromYaml).name }}
  replicas: {{ or .values.restore (include "stele.restoreFrom" .root) | empty | not | ternary 0 (dig "replicas" 1 .values | int) }}
  podManagementPolicy: Parallel
  minReadySeconds: {{ int .values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "stele.componentLabels" $id | nindent 6 }}
  template:
    {{- include "stele.pod" . | nindent 4 }}
  {{- if $persistent }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          {{- include "stele.componentLabels" $id | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $persistence.storageClass }}
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ include "stele.text" $persistence.size | quote }}
  {{- end }}
{{- end -}}

{{/* A Deployment of one pod, which stops before its successor starts. */}}
{{- define "stele.singleton" -}}
{{- $id := list .root .component -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "stele.metadata" $id | nindent 2 }}
spec:
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      {{- include "stele.componentLabels" $id | nindent 6 }}
  template:
    {{- include "stele.pod" . | nindent 4 }}
{{- end -}}

{{/* A headless Service. It includes unready pods, because peers and Prometheus must reach those too. */}}
{{- define "stele.headlessService" -}}
{{- $id := list .root .component -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "stele.metadata" $id | nindent 2 }}
    stele/metrics: "true"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "stele.componentLabels" $id | nindent 4 }}
  ports:
    - name: http
      port: {{ .port }}
      targetPort: http
    {{- with .stagePort }}
    - name: stages
      port: {{ . }}
      targetPort: stages
    {{- end }}
{{- end -}}

{{/* A PodDisruptionBudget as a further YAML document, if it is enabled. */}}
{{- define "stele.disruptionBudget" -}}
{{- $id := list .root .component -}}
{{- if .values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "stele.metadata" $id | nindent 2 }}
spec:
  maxUnavailable: {{ toJson .values.podDisruptionBudget.maxUnavailable }}
  selector:
    matchLabels:
      {{- include "stele.componentLabels" $id | nindent 6 }}
{{- end }}
{{- end -}}
