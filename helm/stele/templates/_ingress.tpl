{{/* An Ingress in front of the Service that has the same name. Takes (list metadata values), with the metadata as YAML. */}}
{{- define "stele.ingress" -}}
{{- $name := (first . | fromYaml).name -}}
{{- $values := last . -}}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- first . | nindent 2 }}
  {{- with $values.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $values.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with $values.tls }}
  tls:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range $values.hosts }}
    - host: {{ quote . }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ $name }}
                port:
                  name: http
    {{- end }}
{{- end -}}
