{{- $name := include "keepright.name" . -}}
{{- /* Kubernetes would reject other storage too, but only after a job has removed members. */}}
{{- $storage := printf "size=%s className=%s" (include "keepright.text" .Values.storage.size) (.Values.storage.className | default "") }}
{{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "metadata" "annotations" "keepright/storage" $storage }}
{{- if ne $current $storage }}
{{- fail (printf "the value `storage` cannot change after the installation; keep %s" $current) }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "keepright.labels" . | nindent 4 }}
  annotations:
    keepright/admission-policy: {{ quote .Values.rollout.admissionPolicy }}
    keepright/storage: {{ quote $storage }}
spec:
  serviceName: {{ $name }}-servers
  replicas: {{ ternary 0 .Values.replicas .Values.maintenance }}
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
        # This is zoo.cfg. In a ConfigMap, a change would also reach the pods of older revisions,
        # and `kubectl rollout undo` would not revert it.
        keepright/settings: |
          {{- include "keepright.settings" . | nindent 10 }}
        prometheus.io/scrape: "true"
        prometheus.io/port: "7000"
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "keepright.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ add .Values.rollout.drainSeconds .Values.rollout.quorumWaitSeconds 60 }}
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
            {{- with .Values.config.secureClientPort }}
            - {name: client-tls, containerPort: {{ int . }}}
            {{- end }}
            - {name: peers, containerPort: 2888, protocol: UDP}
            - {name: admin, containerPort: 8080}
            - {name: metrics, containerPort: 7000}
          {{- with .Values.rollout.drainSeconds }}
          lifecycle:
            preStop:
              sleep: {seconds: {{ int . }}}
          {{- end }}
          # The server does not respond while it loads its data, so allow ten minutes.
          startupProbe:
            httpGet: {path: /live, port: admin}
            periodSeconds: 1
            failureThreshold: 600
            terminationGracePeriodSeconds: 10
          livenessProbe:
            httpGet: {path: /live, port: admin}
            timeoutSeconds: 5
            terminationGracePeriodSeconds: 10
          readinessProbe:
            httpGet: {path: /ready, port: admin}
            initialDelaySeconds: {{ .Values.readinessDelaySeconds }}
            periodSeconds: 1
            failureThreshold: 4
          resources: {{ toJson .Values.resources }}
          volumeMounts: {{- include "keepright.mounts" . | nindent 12 }}
      volumes:
        - name: config
          projected:
            defaultMode: 292 # 0444
            sources:
              - configMap: {name: {{ $name }}}
              - downwardAPI:
                  items:
                    - path: zoo.cfg
                      fieldRef: {fieldPath: "metadata.annotations['keepright/settings']"}
        {{- include "keepright.secretVolumes" . | nindent 8 }}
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
