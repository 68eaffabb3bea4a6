{{- /* Certificates from cert-manager. The roles reload a renewed one without a restart. */ -}}
{{- $security := include "stele.security" . | fromYaml }}
{{- range $kind, $values := .Values.tls }}
{{- if $values.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "stele.metadata" (list $ (printf "%s-tls" $kind)) | nindent 2 }}
spec:
  secretName: {{ get $security $kind | quote }}
  issuerRef:
    {{- toYaml $values.issuerRef | nindent 4 }}
  subject:
    organizationalUnits: [stele]
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Always}
  {{- if eq $kind "cluster" }}
  dnsNames: [{{ quote $values.name }}]
  usages: [digital signature, server auth, client auth]
  {{- else }}
  dnsNames: {{ include "stele.serverNames" $ }}
  usages: [digital signature, server auth]
  {{- end }}
{{- end }}
{{- end }}
