{{- range $role, $group := dict "server" .Values.servers "volume" .Values.volumeServers }}
{{- if $group.replicas }}
{{- $isServer := eq $role "server" }}
{{- $isCluster := gt (int $.Values.servers.replicas) 1 }}
{{- $hasZones := ($.Values.zones).enabled }}
{{- $hasWebsites := and $isServer ($.Values.website).enabled }}
{{- $hasAccessLog := and $isServer ($.Values.accessLog).enabled }}
{{- range $.Values.extraEnv }}
{{- $hasAccessLog = and $hasAccessLog (ne .name "DULSE_S3_ACCESS_LOG") (ne .name "DULSE_S3_CHANGE_LOG") }}
{{- end }}
{{- $hasMasterClaim := ($group.masterStorage).size }}
{{- $safeStop := int $.Values.safeStopTimeoutSeconds }}
{{- $scheme := include "dulse.scheme" $ | upper }}
{{- $tokens := dict "admin" (ternary $.Values.adminToken.existingSecret "" $isServer) "changes" $.Values.changesToken.existingSecret }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "dulse.name" $ }}{{ ternary "" "-volume" $isServer }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "dulse.labels" $ | nindent 4 }}
spec:
  replicas: {{ $group.replicas }}
  serviceName: {{ include "dulse.name" $ }}-pods
  # No master is ready without the others. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "dulse.selector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $role }}
  template:
    metadata:
      labels:
        {{- include "dulse.selector" $ | nindent 8 }}
        app.kubernetes.io/component: {{ $role }}
        {{- with $.Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations: {{- toYaml $.Values.podAnnotations | nindent 8 }}
    spec:
      {{- include "dulse.podSettings" $ | nindent 6 }}
      {{- include "dulse.placement" $group | nindent 6 }}
      terminationGracePeriodSeconds: {{ add 30 (ternary $safeStop 0 $isCluster) }}
      {{- $scheduling := dict "root" $ "group" $group "role" $role }}
      affinity: {{- include "dulse.affinity" $scheduling | nindent 8 }}
      {{- with include "dulse.spreadConstraints" $scheduling | trim }}
      topologySpreadConstraints: {{- nindent 8 . }}
      {{- end }}
      containers:
        - name: dulse
          {{- include "dulse.containerSettings" $ | nindent 10 }}
          resources: {{- toYaml $group.resources | nindent 12 }}
          command:
            - sh
            - -c
            - |
              {{- if $hasZones }}
              if [ -z "$POD_ZONE" ]; then
                echo "this pod has no label {{ include "dulse.zoneLabel" $ }}: label its node with a zone, and delete the pod" >&2
                exit 1
              fi
              {{- end }}
              # :: also accepts IPv4, but cannot be bound on a node without IPv6.
              case "$POD_IPS,$DULSE_BIND" in
                *:*, | *:*,0.0.0.0) export DULSE_BIND=:: ;;
              esac
              {{- if $hasAccessLog }}
              {{- /* The shell's process id has braces, because Kubernetes would unescape two dollar signs. */}}
              if [ -n "$DULSE_S3_ACCESS_LOG" ] && mkdir -p /data/logs && touch "$DULSE_S3_ACCESS_LOG" "$DULSE_S3_CHANGE_LOG"; then
                rotate() {
                  {{- $.Files.Get "rotate-log.sh" | trim | nindent 18 }}
                }
                rotate "$DULSE_S3_ACCESS_LOG" {{ mul $.Values.accessLog.fileMiB 1048576 }} {{ int $.Values.accessLog.files }} "${$}" 60 &
                rotate "$DULSE_S3_CHANGE_LOG" {{ mul $.Values.accessLog.fileMiB 1048576 }} {{ int ($.Values.accessLog.changeFiles | default 20) }} "${$}" 60 &
              else
                echo "starting without the S3 access log: make space on the claim, and restart the pod" >&2
                unset DULSE_S3_ACCESS_LOG DULSE_S3_CHANGE_LOG
              fi
              {{- end }}
              exec dulse "$@"
            - dulse
          args:
            - {{ $role }}
            {{- if and $isServer $isCluster }}
            - --peers={{ include "dulse.masters" $ }}
            {{- end }}
            {{- if $hasMasterClaim }}
            - --master-dir=/master/dulse
            {{- end }}
            {{- if $.Values.tls.enabled }}
            - --tls-cert-file=/etc/dulse/tls.crt
            - --tls-key-file=/etc/dulse/tls.key
            {{- end }}
            {{- range $kind, $secret := $tokens }}
            {{- if $secret }}
            - --{{ $kind }}-token-file=/etc/dulse/{{ $kind }}.token
            {{- end }}
            {{- end }}
            {{- if $hasWebsites }}
            - --s3-website=8334
            {{- with $.Values.website.domains }}
            - {{ print "--s3-website-domain=" (join "," .) | quote }}
            {{- end }}
            {{- end }}
            {{- $settings := mergeOverwrite (deepCopy $.Values.settings) $group.settings }}
            {{- if $hasZones }}
            {{- /* Not the data center: volumes that span several are never erasure-coded. */}}
            - --rack=$(POD_ZONE)
            {{- if and $isServer (not (hasKey $settings "default-replication")) }}
            - --default-replication=010
            {{- end }}
            {{- end }}
            {{- range $flag, $value := $settings }}
            {{- /* Unlike print, toJson writes a large number without an exponent. */}}
            - {{ print "--" $flag "=" (ternary $value (toJson $value) (kindIs "string" $value)) | quote }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_IPS
              valueFrom:
                fieldRef: {fieldPath: status.podIPs}
            {{- if $hasZones }}
            - name: POD_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['{{ include "dulse.zoneLabel" $ }}']"}
            {{- end }}
            {{- /* The image's directory is read-only here, and an emptyDir would stop `kubectl drain`. */}}
            - name: XDG_STATE_HOME
              value: /data/state
            - name: DULSE_ADVERTISE
              value: $(POD_NAME).{{ include "dulse.podDomain" $ }}
            {{- /* Without a limit, dulse would size its buffers by the whole node. */}}
            {{- $resources := $group.resources | default dict }}
            {{- if and ($resources.requests).memory (not ($resources.limits).memory) }}
            - name: DULSE_MEMORY_LIMIT
              valueFrom:
                resourceFieldRef: {resource: requests.memory}
            {{- end }}
            {{- if $hasAccessLog }}
            - name: DULSE_S3_ACCESS_LOG
              value: /data/logs/s3-access.log
            - name: DULSE_S3_CHANGE_LOG
              value: /data/logs/s3-changes.log
            {{- end }}
            {{- if $isServer }}
            {{- include "dulse.s3Env" $ | nindent 12 }}
            {{- end }}
            {{- include "dulse.env" $ | nindent 12 }}
          ports:
            - {name: volume, containerPort: 8080}
            - {name: volume-cluster, containerPort: 18080}
            {{- if $isServer }}
            - {name: master, containerPort: 9333}
            - {name: master-cluster, containerPort: 19333}
            - {name: s3, containerPort: 8333}
            {{- end }}
            {{- if $hasWebsites }}
            - {name: website, containerPort: 8334}
            {{- end }}
          # An update must not go on while S3 cannot start. This allows a day for rebuilding indexes.
          startupProbe:
            httpGet:
              path: {{ ternary "/readyz" "/healthz" $isServer }}
              port: {{ ternary "s3" "volume" $isServer }}
              scheme: {{ $scheme }}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 43200
          livenessProbe:
            httpGet: {path: /healthz, port: {{ ternary "s3" "volume" $isServer }}, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          # Not a startup probe, which would kill a server that takes long to catch up.
          readinessProbe:
            httpGet: {path: /startupz, port: volume, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
          {{- if $isCluster }}
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    # Lets Services and Ingress controllers stop sending new connections.
                    sleep 5
                    dulse cluster prepare-stop "$DULSE_ADVERTISE:8080" --timeout {{ $safeStop }}s &
                    while sleep 1 && kill -0 $! 2>/dev/null; do
                      # Without its Service the release is being uninstalled, and no stopped pod will return.
                      if nslookup -type=a {{ include "dulse.podDomain" $ }}. | grep -q NXDOMAIN; then
                        kill $!
                        exit
                      fi
                    done
                    wait $!
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if $hasMasterClaim }}
            - {name: master, mountPath: /master}
            {{- end }}
            - {name: secrets, mountPath: /etc/dulse, readOnly: true}
            {{- with $.Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              {{- include "dulse.secretSources" $ | nindent 14 }}
              {{- if $.Values.tls.enabled }}
              - secret:
                  name: {{ include "dulse.tlsSecret" $ }}
                  items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
              {{- end }}
              {{- if $isServer }}
              {{- include "dulse.s3SecretSources" $ | nindent 14 }}
              {{- end }}
              {{- range $kind, $secret := $tokens }}
              {{- if $secret }}
              - secret:
                  name: {{ $secret }}
                  items: [{key: {{ $kind }}.token, path: {{ $kind }}.token}]
              {{- end }}
              {{- end }}
        {{- with $.Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $group.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $group.storage.size }}
    {{- if $hasMasterClaim }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: master
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $group.masterStorage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $group.masterStorage.size }}
    {{- end }}
{{- end }}
{{- end }}
