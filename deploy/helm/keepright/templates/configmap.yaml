apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "keepright.name" . }}
  labels: {{- include "keepright.labels" . | nindent 4 }}
data:
  members: |
    {{- include "keepright.members" . | trim | nindent 4 }}
