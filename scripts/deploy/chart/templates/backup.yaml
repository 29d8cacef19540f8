{{- if (.Values.backup).existingClaim }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "dulse.name" . }}-backup
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dulse.labels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | default "0 2 * * *" | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # Each attempt that publishes adds a generation.
      backoffLimit: 2
      template:
        metadata:
          labels:
            # Another name keeps it out of the Services, the disruption budget and the anti-affinity.
            app.kubernetes.io/name: dulse-backup
            app.kubernetes.io/instance: {{ .Release.Name | quote }}
            {{- with .Values.podLabels }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        spec:
          {{- include "dulse.podSettings" . | nindent 10 }}
          {{- include "dulse.placement" .Values.servers | nindent 10 }}
          {{- with (.Values.servers.affinity).nodeAffinity }}
          affinity:
            nodeAffinity: {{- toYaml . | nindent 14 }}
          {{- end }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "dulse.containerSettings" . | nindent 14 }}
              {{- with .Values.backup.resources }}
              resources: {{- toYaml . | nindent 16 }}
              {{- end }}
              command:
                - dulse
                - backup
                - create
                - /backup/dulse
                - --name=nightly
                - {{ print "--max-age=" (.Values.backup.maxAge | default "2d") | quote }}
                {{- range .Values.backup.flags }}
                - {{ quote . }}
                {{- end }}
              env:
                # The record by which a run notices that /backup/dulse was deleted.
                - name: XDG_STATE_HOME
                  value: /backup/state
                {{- include "dulse.s3Env" . | nindent 16 }}
                {{- include "dulse.env" . | nindent 16 }}
              volumeMounts:
                - {name: backup, mountPath: /backup}
                - {name: secrets, mountPath: /etc/dulse, readOnly: true}
                {{- with .Values.extraVolumeMounts }}
                {{- toYaml . | nindent 16 }}
                {{- end }}
          volumes:
            - name: backup
              persistentVolumeClaim:
                claimName: {{ quote .Values.backup.existingClaim }}
            - name: secrets
              projected:
                defaultMode: 0440
                sources:
                  {{- include "dulse.secretSources" . | nindent 18 }}
                  {{- include "dulse.s3SecretSources" . | nindent 18 }}
            {{- with .Values.extraVolumes }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
{{- end }}
