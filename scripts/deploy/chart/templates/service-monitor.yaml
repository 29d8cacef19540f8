{{- if .Values.monitoring.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "dulse.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dulse.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "dulse.selector" . | nindent 6 }}
      app.kubernetes.io/component: pods
  endpoints:
    # This port has the metrics of all roles of a pod.
    - port: volume
      interval: {{ .Values.monitoring.interval }}
      scheme: {{ include "dulse.scheme" . }}
      relabelings:
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
      {{- if .Values.tls.enabled }}
      tlsConfig:
        serverName: {{ include "dulse.name" . }}-0.{{ include "dulse.podDomain" . }}
        ca:
          secret: {name: {{ include "dulse.tlsSecret" . }}, key: ca.crt}
      {{- end }}
{{- end }}
