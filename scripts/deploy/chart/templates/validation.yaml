{{- /* Refuses the mistakes that values.schema.json cannot express. Renders nothing. */}}
{{- $name := include "dulse.name" . }}

{{- /* Kubernetes adds 11 characters to NAME-volume, for a label of at most 63. */}}
{{- if gt (len $name) 45 }}
{{- fail (printf "the name %s has more than 45 characters: set fullnameOverride" $name) }}
{{- end }}

{{- $reserved := `^(dir|master-dir|ip|advertise|peers|master|cluster-secret-file|tls-.*|catalog-url.*|s3-key-file|s3-website.*|(.*-)?port)$` }}
{{- range keys .Values.settings .Values.servers.settings .Values.volumeServers.settings }}
{{- if regexMatch $reserved . }}
{{- fail (printf "the chart sets --%s itself: remove it from the settings" .) }}
{{- end }}
{{- end }}

{{- if and .Values.tls.existingSecret (not .Values.tls.enabled) }}
{{- fail "tls.existingSecret needs tls.enabled" }}
{{- end }}

{{- if and (or (.Values.website).domains .Values.ingress.hosts.website) (not (.Values.website).enabled) }}
{{- fail "website.domains and ingress.hosts.website need website.enabled" }}
{{- end }}

{{- $masterStorage := .Values.servers.masterStorage | default dict }}
{{- if and $masterStorage.className (not $masterStorage.size) }}
{{- fail "servers.masterStorage.className needs servers.masterStorage.size" }}
{{- end }}

{{- if and .Values.changesToken.existingSecret (index .Values.settings "s3-only") }}
{{- fail "changesToken needs the fid API: set settings.s3-only to false" }}
{{- end }}

{{- $hasZones := (.Values.zones).enabled }}
{{- $replication := get (mergeOverwrite (deepCopy .Values.settings) .Values.servers.settings) "default-replication" }}
{{- if $hasZones }}
{{- if eq (int .Values.servers.replicas) 1 }}
{{- fail "zones.enabled needs servers.replicas: 3" }}
{{- end }}
{{- if has "rack" (keys .Values.settings .Values.servers.settings .Values.volumeServers.settings) }}
{{- fail "with zones.enabled, the chart sets --rack itself: remove it from the settings" }}
{{- end }}
{{- if hasPrefix "00" $replication }}
{{- fail (printf "default-replication %s keeps all replicas in one zone: remove it, or use 010 or 020" $replication) }}
{{- end }}
{{- if and (not .Values.zones.podLabel) (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) }}
{{- fail (printf "Kubernetes %s does not label pods with their zone: use 1.35 or later, or have them labeled and set zones.podLabel" .Capabilities.KubeVersion.Version) }}
{{- end }}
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
{{- if and (contains "--rack=$(POD_ZONE)" $arguments) (not $hasZones) (not $replication) }}
{{- fail "without zones, the recorded default replication cannot be met: keep zones.enabled, or set servers.settings.default-replication" }}
{{- end }}
{{- if eq (contains "--master-dir=" $arguments) (empty $masterStorage.size) }}
{{- fail "servers.masterStorage cannot be added or removed, because a StatefulSet's claims cannot change: restore a backup into a new release" }}
{{- end }}
{{- if and .spec.replicas (ne (contains "--tls-cert-file=" $arguments) $.Values.tls.enabled) }}
{{- fail "tls.enabled cannot change while servers run: uninstall the release, which keeps its data, and install it again" }}
{{- end }}
{{- end }}
