# docs/src/operators/deployment.md explains these values.

# The number of servers. Change it with `helm upgrade`, and never with `kubectl scale`.
replicas: 3

image:
  repository: keepright
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Keys of zoo.cfg. A change restarts the servers one at a time.
config:
  tickTime: 2000
  initLimit: 10
  syncLimit: 5

# The name of a Secret with the entries `ensemble.key` and `superuser`. If it is empty, the chart
# generates one. Set it if you render the chart without Helm's access to the cluster.
existingSecret: ""

resources:
  requests: {cpu: 500m, memory: 1Gi}
  # There is no CPU limit by default, because throttling delays heartbeats and causes elections.
  limits: {memory: 1Gi}

# Kubernetes does not allow a change of these values after the installation.
storage:
  size: 10Gi
  className: ""

# DoNotSchedule keeps a pod pending rather than share a node or overload a zone. A cluster with fewer
# nodes than servers needs ScheduleAnyway.
spread:
  nodes: DoNotSchedule
  zones: ScheduleAnyway
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}

networkPolicy:
  enabled: true
  # The peers of a NetworkPolicy that may connect to the client port. The default is every pod in
  # the namespace. An empty list admits no one.
  clients:
    - podSelector: {}
  # The peers that may connect to the AdminServer and read the metrics.
  monitoring:
    - podSelector: {}

clusterDomain: cluster.local
# A replaced pod has a new address. It becomes ready only after this delay, so that DNS caches have
# that address before an update replaces the next pod.
readinessDelaySeconds: 40
# How long a change of the membership waits for the servers.
reconfigTimeoutSeconds: 280
