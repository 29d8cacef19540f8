{{/* What the servers and the jobs of apply.yaml and backup.yaml have in common. */}}

{{- define "dulse.podSettings" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- include "dulse.podSecurityContext" . | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* OpenShift refuses ids outside the range of the namespace, and assigns those that are absent. */}}
{{- define "dulse.podSecurityContext" -}}
{{- $isOpenShift := .Values.openShift }}
{{- if not (kindIs "bool" $isOpenShift) }}
{{- /* A release that was granted the image's ids has files that belong to them. */}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "dulse.name" .) }}
{{- $hasRun := dig "status" "replicas" 0 $installed }}
{{- $keepsIds := and $hasRun (dig "spec" "template" "spec" "securityContext" "runAsUser" 0 $installed) }}
{{- $isOpenShift = and (.Capabilities.APIVersions.Has "security.openshift.io/v1") (not $keepsIds) }}
{{- end }}
{{- $context := .Values.podSecurityContext | default dict }}
{{- range list "runAsUser" "runAsGroup" "fsGroup" }}
{{- if and $isOpenShift (eq (get $context . | int) 9333) }}
{{- $context = omit $context . }}
{{- end }}
{{- end }}
{{- toYaml $context }}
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
