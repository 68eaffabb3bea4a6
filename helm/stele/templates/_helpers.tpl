{{/* Names, labels and values that all templates share. A helper takes the root context unless its comment says otherwise. */}}

{{/*
The prefix of all object names: a DNS label of at most 39 characters, so that "-tabletserver" fits into the 52 characters
of a StatefulSet name. A name that must be altered gets a hash of the original, so that it stays distinct.
*/}}
{{- define "stele.fullname" -}}
{{- $name := .Values.fullnameOverride | default (contains "stele" .Release.Name | ternary .Release.Name (printf "%s-stele" .Release.Name)) -}}
{{- if regexMatch "^[a-z][-a-z0-9]{0,38}$" $name -}}
{{- $name -}}
{{- else -}}
{{- $label := regexReplaceAll "^([0-9])" (replace "." "-" $name) "s${1}" -}}
{{- printf "%s-%s" (trunc 30 $label | trimAll "-") (sha256sum $name | trunc 8) -}}
{{- end -}}
{{- end -}}

{{/* Labels for selectors and other immutable fields. They must never contain a version. */}}
{{- define "stele.selectorLabels" -}}
app.kubernetes.io/name: stele
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "stele.labels" -}}
{{ include "stele.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | replace "+" "_" | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-_." }}
{{- end -}}

{{/* The labels that select the pods of one component. Takes (list root component). */}}
{{- define "stele.componentLabels" -}}
{{ include "stele.selectorLabels" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{/* Name, namespace and labels of a component's object. Takes (list root component). */}}
{{- define "stele.metadata" -}}
{{- $root := first . -}}
name: {{ include "stele.fullname" $root }}{{ if ne (last .) "standalone" }}-{{ last . }}{{ end }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "stele.labels" $root | nindent 2 }}
  app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{/* A role's section of the values, merged over defaults.yaml, as YAML. Takes (list root section). */}}
{{- define "stele.role" -}}
{{- $root := first . -}}
{{- $defaults := get ($root.Files.Get "defaults.yaml" | fromYaml) (last .) -}}
{{- mergeOverwrite $defaults (get $root.Values (last .) | default dict | deepCopy) | toYaml -}}
{{- end -}}

{{/* The component behind the client Service. */}}
{{- define "stele.clientComponent" -}}
{{- eq .Values.mode "cluster" | ternary "gateway" "standalone" -}}
{{- end -}}

{{- define "stele.image" -}}
{{- with .Values.image -}}
{{- .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ include "stele.text" (.tag | default $.Chart.AppVersion) }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* The service account of the pods that use the object store. */}}
{{- define "stele.serviceAccountName" -}}
{{- .Values.serviceAccount.name | default (.Values.serviceAccount.create | ternary (include "stele.fullname" .) "default") -}}
{{- end -}}

{{/* The DNS name of a component's headless Service. Takes (list root component). */}}
{{- define "stele.domain" -}}
{{- $root := first . -}}
{{- printf "%s-%s.%s.svc.%s" (include "stele.fullname" $root) (last .) $root.Release.Namespace $root.Values.clusterDomain -}}
{{- end -}}

{{/* The addresses of all masters, separated by commas. Each equals the address that its master advertises. */}}
{{- define "stele.masters" -}}
{{- $addresses := list -}}
{{- range until (include "stele.role" (list . "master") | fromYaml | dig "replicas" 0 | int) -}}
{{- $addresses = append $addresses (printf "%s-master-%d.%s:7700" (include "stele.fullname" $) . (include "stele.domain" (list $ "master"))) -}}
{{- end -}}
{{- join "," $addresses -}}
{{- end -}}

{{- define "stele.scheme" -}}
{{- .Values.tls.server.enabled | ternary "https" "http" -}}
{{- end -}}

{{/* The URL of the client Service. */}}
{{- define "stele.url" -}}
{{- printf "%s://%s:%d" (include "stele.scheme" .) (include "stele.host" .) (int .Values.service.port) -}}
{{- end -}}

{{/* Takes a value and prints it as Stele parses it. Helm reads whole numbers as floats, and would print 1e+09. */}}
{{- define "stele.text" -}}
{{- if kindIs "float64" . }}{{ int64 . }}{{ else if kindIs "slice" . }}{{ join "," . }}{{ else }}{{ . }}{{ end -}}
{{- end -}}

{{/* Takes a Kubernetes quantity such as 1.5Gi, and prints its bytes. */}}
{{- define "stele.bytes" -}}
{{- $text := include "stele.text" . -}}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- mulf (regexFind "^[0-9.]+" $text) (get $units (regexFind "[A-Za-z]*$" $text)) | int64 -}}
{{- end -}}

{{/* Takes a git URL, and prints "true" if git reaches it over SSH: ssh://host/path or user@host:path. */}}
{{- define "stele.isSsh" -}}
{{- if or (hasPrefix "ssh://" .) (and (not (contains "://" .)) (regexMatch "^[^/]+:" .)) }}true{{ end -}}
{{- end -}}
