apiVersion: v1
kind: Service
metadata:
  name: {{ include "dulse.name" . }}-s3
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dulse.labels" . | nindent 4 }}
  annotations: {{- toYaml .Values.service.annotations | nindent 4 }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "dulse.selector" . | nindent 4 }}
    app.kubernetes.io/component: server
  ports:
    - {name: s3, port: 8333, appProtocol: {{ include "dulse.scheme" . }}}
{{- if (.Values.website).enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "dulse.name" . }}-website
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dulse.labels" . | nindent 4 }}
  annotations: {{- toYaml (.Values.website.annotations | default dict) | nindent 4 }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "dulse.selector" . | nindent 4 }}
    app.kubernetes.io/component: server
  ports:
    - {name: website, port: 8334, appProtocol: {{ include "dulse.scheme" . }}}
{{- end }}
---
# The status pages and the fid API.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "dulse.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dulse.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "dulse.selector" . | nindent 4 }}
    app.kubernetes.io/component: server
  ports:
    - {name: master, port: 9333, appProtocol: {{ include "dulse.scheme" . }}}
    - {name: volume, port: 8080, appProtocol: {{ include "dulse.scheme" . }}}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "dulse.name" . }}-pods
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dulse.labels" . | nindent 4 }}
    app.kubernetes.io/component: pods
spec:
  clusterIP: None
  # Servers must find each other to become ready, and while they wait to stop.
  publishNotReadyAddresses: true
  selector:
    {{- include "dulse.selector" . | nindent 4 }}
  ports:
    - {name: volume, port: 8080}
