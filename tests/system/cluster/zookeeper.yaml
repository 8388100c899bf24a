# The ZooKeeper ensemble of test_statefulset.py, which replaces the words between at signs.
# The image has no programs. It gets Java and the shell from the node.
apiVersion: v1
kind: ConfigMap
metadata: {name: zk}
data:
  zoo.cfg: |
    tickTime=2000
    initLimit=10
    syncLimit=5
    dataDir=/data
    clientPort=2181
    admin.enableServer=false
    server.1=zk-0.zk-servers.@NAMESPACE@.svc.cluster.local:2888:3888
    server.2=zk-1.zk-servers.@NAMESPACE@.svc.cluster.local:2888:3888
    server.3=zk-2.zk-servers.@NAMESPACE@.svc.cluster.local:2888:3888
---
apiVersion: v1
kind: Service
metadata: {name: zk}
spec: {selector: {app: zk}, ports: [{port: 2181}]}
---
apiVersion: v1
kind: Service
metadata: {name: zk-servers}
spec: {selector: {app: zk}, clusterIP: None, publishNotReadyAddresses: true, ports: [{port: 2888}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: zk}
spec:
  serviceName: zk-servers
  replicas: 3
  selector: {matchLabels: {app: zk}}
  template:
    metadata: {labels: {app: zk}}
    spec:
      securityContext: {runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000}
      initContainers:
        - name: myid
          image: zookeeper:test
          command: [bash, -c, "expr ${HOSTNAME##*-} + 1 > /data/myid"]
          volumeMounts: &mounts
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /conf}
            - {name: usr, mountPath: /usr, readOnly: true}
      containers:
        - name: zookeeper
          image: zookeeper:test
          command: ["@JAVA@", -Xmx128m, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", -cp, /jars/*]
          args: [org.apache.zookeeper.server.quorum.QuorumPeerMain, /conf/zoo.cfg]
          readinessProbe: {tcpSocket: {port: 2181}, periodSeconds: 2}
          resources: {requests: {cpu: 100m}}
          volumeMounts: *mounts
      volumes:
        - {name: config, configMap: {name: zk}}
        - {name: usr, hostPath: {path: /usr}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
