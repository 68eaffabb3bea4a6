{{- /*
A hook that creates the Secret with generated tokens and certificates, unless it exists. Random values in a template would
change with each rendering under Argo CD, and would be stored in the release. Like the claims, the Secret outlives the release.
*/ -}}
{{- $security := include "stele.security" . | fromYaml }}
{{- $name := $security.generated }}
{{- if has $name (list $security.tokens $security.cluster $security.server) }}
{{- $id := list . "credentials" }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $metadata := merge (include "stele.metadata" $id | fromYaml) (dict "annotations" $hook) }}
{{- $args := list "certs" "create-secret" $name (print "--namespace=" .Release.Namespace) (print "--instance=" .Release.Name)
      (print "--cluster-tls-name=" .Values.tls.cluster.name) (include "stele.serverNames" . | fromJsonArray | join "," | print "--host=127.0.0.1,") }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- toYaml $metadata | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- toYaml $metadata | nindent 2 }}
rules:
  # The Job can neither read nor change a Secret.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- $_ := set $metadata.annotations "helm.sh/hook-weight" "1" }}
  {{- toYaml $metadata | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace | quote }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- $_ := set $metadata.annotations "helm.sh/hook-weight" "2" }}
  {{- toYaml $metadata | nindent 2 }}
spec:
  backoffLimit: 4
  template:
    {{- include "stele.pod" (dict "root" . "component" "credentials" "values" (include "stele.role" $id | fromYaml) "args" $args
          "account" $name "token" true "restartPolicy" "Never") | nindent 4 }}
{{- end }}
