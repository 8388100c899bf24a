# An ensemble of three servers. Build the image (deploy/Dockerfile) and create the secret key first:
#   keepright keygen ensemble.key
#   kubectl create secret generic keepright-key --from-file=ensemble.key
#   kubectl apply -f keepright.yaml
# Requires Kubernetes 1.31 or later. docs/src/operators/deployment.md explains the settings.
apiVersion: v1
kind: ConfigMap
metadata:
  name: keepright
  labels: {app.kubernetes.io/name: keepright}
data:
  zoo.cfg: |
    tickTime=2000
    initLimit=10
    syncLimit=5
    dataDir=/data
    # Empty servers start a new ensemble only if every server reports that it is empty.
    bootstrapWait=forever
    ensembleKeyFile=/key/ensemble.key
    metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
    metricsProvider.httpPort=7000
    server.1=keepright-1.keepright-servers:2888:3888;2181
    server.2=keepright-2.keepright-servers:2888:3888;2181
    server.3=keepright-3.keepright-servers:2888:3888;2181
---
# The service for clients, which routes to any ready server.
apiVersion: v1
kind: Service
metadata:
  name: keepright
  labels: {app.kubernetes.io/name: keepright}
spec:
  selector: {app.kubernetes.io/name: keepright}
  ports:
    - {name: client, port: 2181, targetPort: client}
---
# The headless service for peers. It includes servers that are not ready, because no server becomes
# ready before it has found the others.
apiVersion: v1
kind: Service
metadata:
  name: keepright-servers
  labels: {app.kubernetes.io/name: keepright}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: keepright}
  ports:
    - {name: servers, port: 2888, protocol: UDP}
    - {name: client, port: 2181}
---
# A node drain may evict only one server at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: keepright
  labels: {app.kubernetes.io/name: keepright}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: keepright}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: keepright
  labels: {app.kubernetes.io/name: keepright}
spec:
  serviceName: keepright-servers
  replicas: 3
  # keepright-1 is server.1.
  ordinals: {start: 1}
  # Start all pods together, because the first is not ready without a quorum. Updates are
  # sequential.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: keepright}
  template:
    metadata:
      labels: {app.kubernetes.io/name: keepright}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7000"
    spec:
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: keepright}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: keepright
          image: keepright:0.1.0
          args: [server, --config, /config/zoo.cfg, -Dmyid=$(SERVER)]
          env:
            - name: SERVER
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
          ports:
            - {name: client, containerPort: 2181}
            - {name: servers, containerPort: 2888, protocol: UDP}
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
          # A replaced pod has a new address. Delay the next replacement until DNS caches know it.
          readinessProbe:
            httpGet: {path: /ready, port: admin}
            initialDelaySeconds: 40
            periodSeconds: 2
            failureThreshold: 1
          resources:
            requests: {cpu: 500m, memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /config, readOnly: true}
            - {name: key, mountPath: /key, readOnly: true}
      volumes:
        - name: config
          configMap: {name: keepright}
        - name: key
          secret: {secretName: keepright-key, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
