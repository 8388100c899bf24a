{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "keepright.name" . }}
  labels: {{- include "keepright.labels" . | nindent 4 }}
spec:
  # The policy also selects the jobs, so that they work in a namespace that denies all egress.
  podSelector:
    matchLabels: {{- include "keepright.labels" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    # Peers use UDP, unlike in ZooKeeper. The status page and the jobs use the TCP ports.
    - from:
        - podSelector:
            matchLabels: {{- include "keepright.labels" . | nindent 14 }}
      ports: [{port: 2888, protocol: UDP}, {port: 2181, protocol: TCP}, {port: 8080, protocol: TCP}]
    {{- with .Values.networkPolicy.clients }}
    - from: {{ toJson . }}
      ports:
        - {port: 2181, protocol: TCP}
        {{- with $.Values.config.secureClientPort }}
        - {port: {{ int . }}, protocol: TCP}
        {{- end }}
    {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - from: {{ toJson . }}
      ports: [{port: 8080, protocol: TCP}, {port: 7000, protocol: TCP}]
    {{- end }}
  egress:
    - to:
        - podSelector:
            matchLabels: {{- include "keepright.labels" . | nindent 14 }}
      ports: [{port: 2888, protocol: UDP}, {port: 2181, protocol: TCP}, {port: 8080, protocol: TCP}]
    # DNS.
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
{{- end }}
