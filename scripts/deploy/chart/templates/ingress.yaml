{{- if values .Values.ingress.hosts | compact }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "dulse.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dulse.labels" . | nindent 4 }}
  annotations: {{- toYaml .Values.ingress.annotations | nindent 4 }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with .Values.ingress.tls }}
  tls: {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range $port, $hosts := .Values.ingress.hosts }}
    {{- range $hosts }}
    - host: {{ quote . }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ include "dulse.name" $ }}{{ ternary (print "-" $port) "" (has $port (list "s3" "website")) }}
                port: {name: {{ $port }}}
    {{- end }}
    {{- end }}
{{- end }}
