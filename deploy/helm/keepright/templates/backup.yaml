{{- if .Values.backup.claim }}
{{- $name := include "keepright.name" . }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: {{- include "keepright.labels" . | nindent 4 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  suspend: {{ .Values.maintenance }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A job that cannot start must not block the later ones forever.
      activeDeadlineSeconds: 7200
      backoffLimit: 3
      template:
        metadata:
          labels:
            {{- include "keepright.labels" . | nindent 12 }}
            app.kubernetes.io/component: backup
        spec:
          {{- include "keepright.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - {{ include "keepright.container" . | indent 14 | trim }}
              args:
                - backup
                - --server={{ $name }}
                - /backups
                - --keep={{ .Values.backup.keep }}
                - --auth=/secret/superuser
              # The command verifies the backup by loading its tree, as a server does.
              resources: {{ toJson .Values.resources }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: secret, mountPath: /secret, readOnly: true}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ quote .Values.backup.claim }}}
            {{- include "keepright.superuserVolume" . | nindent 12 }}
{{- end }}
