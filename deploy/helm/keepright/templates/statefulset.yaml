{{- $name := include "keepright.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "keepright.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-servers
  replicas: {{ .Values.replicas }}
  ordinals: {start: 1}
  # Start all pods together, because the first is not ready without a quorum. Updates are
  # sequential.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "keepright.serverLabels" . | nindent 6 }}
  # The template must not depend on the number of replicas, so that scaling restarts no server.
  template:
    metadata:
      labels: {{- include "keepright.serverLabels" . | nindent 8 }}
      annotations:
        checksum/settings: {{ include "keepright.settings" . | sha256sum | quote }}
        prometheus.io/scrape: "true"
        prometheus.io/port: "7000"
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "keepright.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          {{- if eq .Values.spread.nodes "DoNotSchedule" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "keepright.serverLabels" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "keepright.serverLabels" . | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: {{ .Values.spread.zones }}
          labelSelector:
            matchLabels: {{- include "keepright.serverLabels" . | nindent 14 }}
      containers:
        - {{ include "keepright.container" . | indent 10 | trim }}
          args: [server, --config, /conf/zoo.cfg, -Dmyid=$(SERVER)]
          env:
            - name: SERVER
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
          ports:
            - {name: client, containerPort: 2181}
            - {name: peers, containerPort: 2888, protocol: UDP}
            - {name: admin, containerPort: 8080}
            - {name: metrics, containerPort: 7000}
          # The server does not respond while it loads its data, so allow ten minutes.
          startupProbe:
            httpGet: {path: /live, port: admin}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /live, port: admin}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /ready, port: admin}
            initialDelaySeconds: {{ .Values.readinessDelaySeconds }}
            periodSeconds: 2
            failureThreshold: 2
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /conf, readOnly: true}
            - {name: secret, mountPath: /secret, readOnly: true}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: secret
          secret: {secretName: {{ include "keepright.secret" . }}, defaultMode: 288} # 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
