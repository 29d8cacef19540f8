{{- if and .Values.monitoring.enabled .Values.monitoring.alerts }}
{{- $alerts := .Files.Get "alerts.yml" | fromYaml }}
{{- $job := print (include "dulse.name" .) "-pods" }}
{{- /* Each rule sees only this release. Otherwise another cluster's leader would hide that this one has none. */}}
{{- $scope := printf "namespace=%q,job=%q" .Release.Namespace $job }}
{{- range required "the chart's alerts.yml must be a symbolic link to ../alerts.yml" $alerts.groups }}
{{- range .rules }}
{{- $scoped := regexReplaceAll `(^|[\s(])dulse_\w+` .expr (printf "${0}{%s}" $scope) | replace "}{" "," }}
{{- $_ := set . "expr" (replace "{__name__" (printf "{%s,__name__" $scope) $scoped) }}
{{- $_ := set . "labels" (merge (dict "namespace" $.Release.Namespace "job" $job) .labels) }}
{{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "dulse.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dulse.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec: {{- toYaml $alerts | nindent 2 }}
{{- end }}
