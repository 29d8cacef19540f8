{{/* What the servers and the job of apply.yaml have in common. */}}

{{- define "dulse.podSettings" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* Takes the values of a group of servers. */}}
{{- define "dulse.placement" -}}
nodeSelector: {{- toYaml .nodeSelector | nindent 2 }}
tolerations: {{- toYaml .tolerations | nindent 2 }}
{{- end }}

{{- define "dulse.containerSettings" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* With these, commands under `kubectl exec` need no flags. */}}
{{- define "dulse.env" -}}
- name: DULSE_MASTER
  value: {{ include "dulse.masters" . }}
- name: DULSE_CLUSTER_SECRET_FILE
  value: /etc/dulse/cluster.secret
{{- if .Values.tls.enabled }}
- name: DULSE_TLS_CA_FILE
  value: /etc/dulse/ca.crt
{{- end }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "dulse.secretSources" -}}
- secret:
    name: {{ include "dulse.clusterSecret" . }}
    items: [{key: cluster.secret, path: cluster.secret}]
{{- if .Values.tls.enabled }}
- secret:
    name: {{ include "dulse.tlsSecret" . }}
    items: [{key: ca.crt, path: ca.crt}]
{{- end }}
{{- end }}

{{/* Volume servers get neither the catalog nor any S3 key. */}}
{{- define "dulse.s3Env" -}}
- name: DULSE_S3_ACCESS_KEY
  valueFrom:
    secretKeyRef: {name: {{ include "dulse.rootSecret" . }}, key: AWS_ACCESS_KEY_ID}
- name: DULSE_S3_SECRET_KEY_FILE
  value: /etc/dulse/root.key
{{- if .Values.catalog.existingSecret }}
- name: DULSE_CATALOG_URL_FILE
  value: /etc/dulse/catalog.url
{{- end }}
{{- if .Values.encryption.existingSecret }}
- name: DULSE_S3_KEY_FILE
  value: /etc/dulse/master.keys
{{- end }}
{{- end }}

{{- define "dulse.s3SecretSources" -}}
- secret:
    name: {{ include "dulse.rootSecret" . }}
    items: [{key: AWS_SECRET_ACCESS_KEY, path: root.key}]
{{- with .Values.catalog.existingSecret }}
- secret:
    name: {{ . }}
    items: [{key: {{ quote $.Values.catalog.key }}, path: catalog.url}]
{{- end }}
{{- with .Values.encryption.existingSecret }}
- secret:
    name: {{ . }}
    items: [{key: master.keys, path: master.keys}]
{{- end }}
{{- end }}
