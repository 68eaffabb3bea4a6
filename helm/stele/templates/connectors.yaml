{{- range $name, $values := include "stele.connectorPods" . | fromYaml }}
{{- $id := list $ (printf "connector-%s" $name) }}
{{- $env := dict "STELE_MASTERS" (include "stele.masters" $) "STELE_NAME" "$(POD_NAME)" }}
{{- with $values.only }}{{ $_ := set $env "STELE_ONLY" (join "," .) }}{{ end }}
{{- $pod := dict "root" $ "component" (last $id) "values" $values "args" (list "connector") "port" 7740 "env" $env }}
---
# Old and new pods may overlap, because a claim gives each connector one active process.
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "stele.metadata" $id | nindent 2 }}
spec:
  replicas: {{ int $values.replicas }}
  selector:
    matchLabels:
      {{- include "stele.componentLabels" $id | nindent 6 }}
  template:
    {{- include "stele.pod" $pod | nindent 4 }}
---
{{ include "stele.headlessService" $pod }}
{{- if hasKey $values "egress" }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "stele.metadata" $id | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "stele.componentLabels" $id | nindent 6 }}
  policyTypes: [Egress]
  egress:
    - to:
        - podSelector:
            matchLabels:
              {{- include "stele.selectorLabels" $ | nindent 14 }}
    # DNS has no peer, because a cluster may serve it on the nodes.
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    {{- with $values.egress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- end }}
