{{- if not .Values.existingSecret }}
{{- $name := include "keepright.name" . }}
{{- /* An upgrade keeps the generated values. New ones would split the ensemble. */}}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "keepright.labels" . | nindent 4 }}
data:
  ensemble.key: {{ get $old "ensemble.key" | default (randBytes 32 | b64enc) }}
  superuser: {{ get $old "superuser" | default (printf "digest super:%s" (randAlphaNum 32) | b64enc) }}
{{- end }}
