{{- if and .Values.disruptionBudget.enabled (gt (int .Values.servers.replicas) 1) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "dulse.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dulse.labels" . | nindent 4 }}
spec:
  # Of both StatefulSets together, since any two pods may hold the replicas of a volume.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "dulse.selector" . | nindent 6 }}
{{- end }}
