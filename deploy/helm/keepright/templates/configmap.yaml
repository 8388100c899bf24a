{{- /* The deployed servers. In maintenance mode, there are none. */}}
{{- if not .Values.maintenance }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "keepright.name" . }}
  labels: {{- include "keepright.labels" . | nindent 4 }}
data:
  members: |
    {{- include "keepright.members" . | trim | nindent 4 }}
{{- end }}
