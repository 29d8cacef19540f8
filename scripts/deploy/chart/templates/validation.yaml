{{- /* Refuses the mistakes that values.schema.json cannot express. Renders nothing. */}}
{{- $name := include "dulse.name" . }}

{{- /* Kubernetes adds 11 characters to NAME-volume, for a label of at most 63. */}}
{{- if gt (len $name) 45 }}
{{- fail (printf "the name %s has more than 45 characters: set fullnameOverride" $name) }}
{{- end }}

{{- $reserved := `^(dir|ip|advertise|peers|master|cluster-secret-file|tls-.*|catalog-url.*|s3-key-file|(.*-)?port)$` }}
{{- range keys .Values.settings .Values.servers.settings .Values.volumeServers.settings }}
{{- if regexMatch $reserved . }}
{{- fail (printf "the chart sets --%s itself: remove it from the settings" .) }}
{{- end }}
{{- end }}

{{- if and .Values.tls.existingSecret (not .Values.tls.enabled) }}
{{- fail "tls.existingSecret needs tls.enabled" }}
{{- end }}

{{- if and .Values.changesToken.existingSecret (index .Values.settings "s3-only") }}
{{- fail "changesToken needs the fid API: set settings.s3-only to false" }}
{{- end }}

{{- $seen := dict }}
{{- range .Values.users }}
{{- if hasKey $seen .name }}
{{- fail (printf "the user %q is declared twice" .name) }}
{{- end }}
{{- $_ := set $seen .name true }}
{{- if not (or .existingSecret (regexMatch `^[a-z0-9]+([.-][a-z0-9]+)*$` .name)) }}
{{- fail (printf "no Secret can be named after the user %q: give it an existingSecret" .name) }}
{{- end }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $arguments := (first .spec.template.spec.containers).args | join " " }}
{{- if and (contains "--peers=" $arguments) (eq (int $.Values.servers.replicas) 1) }}
{{- fail "servers.replicas cannot go from 3 to 1: the masters would lose their majority" }}
{{- end }}
{{- if and .spec.replicas (ne (contains "--tls-cert-file=" $arguments) $.Values.tls.enabled) }}
{{- fail "tls.enabled cannot change while servers run: uninstall the release, which keeps its data, and install it again" }}
{{- end }}
{{- end }}
