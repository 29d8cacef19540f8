{{- define "dulse.name" -}}
{{- $name := ternary .Release.Name (print .Release.Name "-dulse") (contains "dulse" .Release.Name) -}}
{{- .Values.fullnameOverride | default $name -}}
{{- end }}

{{/* Selects the pods that store data. */}}
{{- define "dulse.selector" -}}
app.kubernetes.io/name: dulse
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "dulse.labels" -}}
{{ include "dulse.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* A pod advertises POD.DOMAIN, which outlasts its IP address. */}}
{{- define "dulse.podDomain" -}}
{{ include "dulse.name" . }}-pods.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "dulse.masters" -}}
{{- range $index := until (int .Values.servers.replicas) -}}
{{ if $index }},{{ end }}{{ include "dulse.name" $ }}-{{ $index }}.{{ include "dulse.podDomain" $ }}
{{- end -}}
{{- end }}

{{- define "dulse.scheme" -}}
{{ ternary "https" "http" .Values.tls.enabled }}
{{- end }}

{{- define "dulse.clusterSecret" -}}
{{ .Values.clusterSecret.existingSecret | default (print (include "dulse.name" .) "-cluster") }}
{{- end }}

{{- define "dulse.rootSecret" -}}
{{ .Values.rootKey.existingSecret | default (print (include "dulse.name" .) "-root") }}
{{- end }}

{{- define "dulse.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (print (include "dulse.name" .) "-tls") }}
{{- end }}

{{/* Takes `root` and `user`. */}}
{{- define "dulse.userSecret" -}}
{{ .user.existingSecret | default (print (include "dulse.name" .root) "-user-" .user.name) }}
{{- end }}
