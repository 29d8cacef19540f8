{{- if or .Values.buckets .Values.users }}
{{- $users := list }}
{{- range $index, $user := .Values.users }}
{{- $keys := printf "/etc/dulse/users/%d" $index }}
{{- $files := dict "access-key-file" (print $keys "/access-key") "secret-key-file" (print $keys "/secret-key") }}
{{- $users = append $users (merge $files (omit $user "existingSecret")) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "dulse.name" . }}-apply
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dulse.labels" . | nindent 4 }}
data:
  s3.json: |
    {{- dict "buckets" .Values.buckets "users" $users | toPrettyJson | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "dulse.name" . }}-apply
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dulse.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 4
  template:
    metadata:
      labels:
        # Another name keeps it out of the Services, the disruption budget and the anti-affinity.
        app.kubernetes.io/name: dulse-apply
        app.kubernetes.io/instance: {{ .Release.Name | quote }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "dulse.podSettings" . | nindent 6 }}
      {{- include "dulse.placement" .Values.servers | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: apply
          {{- include "dulse.containerSettings" . | nindent 10 }}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {cpu: 1, memory: 256Mi}
          command:
            - sh
            - -c
            - dulse cluster wait --servers 1 --timeout 5m && exec dulse s3 apply /etc/dulse/s3.json
          env:
            {{- include "dulse.s3Env" . | nindent 12 }}
            {{- include "dulse.env" . | nindent 12 }}
          volumeMounts:
            - {name: secrets, mountPath: /etc/dulse, readOnly: true}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - configMap:
                  name: {{ include "dulse.name" . }}-apply
              {{- include "dulse.secretSources" . | nindent 14 }}
              {{- include "dulse.s3SecretSources" . | nindent 14 }}
              {{- range $index, $user := .Values.users }}
              - secret:
                  name: {{ include "dulse.userSecret" (dict "root" $ "user" $user) }}
                  items:
                    - {key: AWS_ACCESS_KEY_ID, path: users/{{ $index }}/access-key}
                    - {key: AWS_SECRET_ACCESS_KEY, path: users/{{ $index }}/secret-key}
              {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
