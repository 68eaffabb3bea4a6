{{- if .Values.controller.enabled }}
{{- $id := list . "controller" }}
{{- $name := printf "%s-controller" (include "stele.fullname" .) }}
{{- $values := include "stele.role" $id | fromYaml }}
{{- $masters := include "stele.masters" . }}
{{- $updater := dict "root" . "component" "updater" "values" $values.updater "args" (list "updater") "port" 7720 "env" (dict "STELE_MASTERS" $masters) }}
{{- $template := mergeOverwrite (dict "apiVersion" "v1" "kind" "Pod") (include "stele.pod" $updater | fromYaml) | toYaml }}
{{- $env := dict
      "STELE_MASTERS" $masters
      "STELE_NAMESPACE" .Release.Namespace
      "STELE_INSTANCE" (include "stele.fullname" .)
      "STELE_POD_TEMPLATE" "/etc/stele/controller/pod.yaml"
      "STELE_OWNER" $name }}
{{- $volumes := dict "template" (dict "path" "/etc/stele/controller" "readOnly" true "source" (dict "configMap" (dict "name" $name))) }}
{{- $pod := dict "root" . "component" "controller" "values" $values "args" (list "controller") "port" 7730 "env" $env "volumes" $volumes
      "account" $name "token" true "annotations" (dict "checksum/pod-template" (sha256sum $template)) }}
# This ConfigMap owns the updater pods, so Kubernetes deletes them with it.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "stele.metadata" $id | nindent 2 }}
data:
  pod.yaml: |
    {{- $template | nindent 4 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "stele.metadata" $id | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "stele.metadata" $id | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, create, delete]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ $name }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "stele.metadata" $id | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace | quote }}
---
{{ include "stele.singleton" $pod }}
---
{{ include "stele.headlessService" $pod }}
---
{{ include "stele.headlessService" $updater }}
{{- end }}
