apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "keepright.name" . }}
  labels: {{- include "keepright.labels" . | nindent 4 }}
data:
  zoo.cfg: |
    {{- include "keepright.settings" . | nindent 4 }}
    {{- include "keepright.members" . | trim | nindent 4 }}
