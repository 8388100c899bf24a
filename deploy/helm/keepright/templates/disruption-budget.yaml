# A node drain may evict only one server at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "keepright.name" . }}
  labels: {{- include "keepright.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "keepright.serverLabels" . | nindent 6 }}
