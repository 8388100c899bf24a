# The service for clients, which routes to any ready server.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "keepright.name" . }}
  labels: {{- include "keepright.labels" . | nindent 4 }}
spec:
  selector: {{- include "keepright.serverLabels" . | nindent 4 }}
  ports:
    - {name: client, port: 2181, targetPort: client}
    {{- with .Values.config.secureClientPort }}
    - {name: client-tls, port: {{ int . }}, targetPort: client-tls}
    {{- end }}
    - {name: admin, port: 8080, targetPort: admin}
---
# The headless service for peers. It includes servers that are not ready, because no server becomes
# ready before it has found the others.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "keepright.name" . }}-servers
  labels: {{- include "keepright.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "keepright.serverLabels" . | nindent 4 }}
  ports:
    - {name: peers, port: 2888, protocol: UDP}
    - {name: client, port: 2181}
    {{- with .Values.config.secureClientPort }}
    - {name: client-tls, port: {{ int . }}, targetPort: client-tls}
    {{- end }}
    - {name: metrics, port: 7000}
