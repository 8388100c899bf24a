# docs/src/operators/kubernetes.md explains these values.

# The number of servers. Change it with `helm upgrade`, and never with `kubectl scale`.
replicas: 3

image:
  repository: keepright
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Keys of zoo.cfg. A change restarts the servers one at a time. The Services also expose
# secureClientPort if you set it.
config:
  tickTime: 2000
  initLimit: 10
  syncLimit: 5

# The name of a Secret with the entries `ensemble.key` and `superuser`. If it is empty, the chart
# generates one. Set it if you render the chart without Helm's access to the cluster.
existingSecret: ""
# The name of a Secret with key stores and trust stores. Its entries are files in /tls.
tlsSecret: ""

# Stops ALL servers, and starts a pod on each volume in which you can run the recovery commands.
maintenance: false

backup:
  # The name of an existing PersistentVolumeClaim. If it is empty, there are no scheduled backups.
  claim: ""
  schedule: "0 * * * *"
  # The number of backups that remain on the volume.
  keep: 48

rollout:
  # Rejects `kubectl scale`, and a rollout while the quorum needs every running server. The policies
  # are cluster-wide resources, so disable them if your permissions are limited to a namespace.
  admissionPolicy: true
  # How long a deleted pod continues to serve. A new pod has a new address, so this delay keeps a
  # rollout from replacing all addresses in the DNS caches of the clients.
  drainSeconds: 20
  # How much longer a deleted pod serves while the quorum needs it.
  quorumWaitSeconds: 3600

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
# The delay before the Service admits clients to a new pod. If no other pod is ready, sessions can
# expire during this time.
readinessDelaySeconds: 0
# How long the check of a new image and its configuration may take, including the download.
checkTimeoutSeconds: 120
# How long a change of the membership waits for the servers.
reconfigTimeoutSeconds: 280
