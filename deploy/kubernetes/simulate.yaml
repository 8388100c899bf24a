# Random runs of the checker on several machines, as an indexed job. Build the image first:
#   docker build -f deploy/Dockerfile --target check -t keepright-check:0.1.0 .
#   kubectl apply -f simulate.yaml
#   kubectl wait --for=jsonpath='{.status.conditions[0].status}'=True --timeout=24h \
#       job/keepright-simulate
#   kubectl logs -l job-name=keepright-simulate --tail=-1 --max-log-requests=16 | check-server merge -
# The wait ends when all pods have passed, or when the first pod fails.
# The number of pods appears three times: in completions, parallelism and OF.
apiVersion: batch/v1
kind: Job
metadata:
  name: keepright-simulate
  labels: {app.kubernetes.io/name: keepright-simulate}
spec:
  completionMode: Indexed
  completions: 16
  parallelism: 16
  # Do not retry: a run is determined by its seed, so it would fail again.
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 10001}
      containers:
        - name: check
          image: keepright-check:0.1.0
          env:
            - {name: OF, value: "16"}
          command:
            - sh
            - -c
            - >-
              exec check-server simulate --runs 1000000
              --shard "$((JOB_COMPLETION_INDEX + 1))/$OF" --results /dev/stdout
          resources:
            requests: {cpu: "2", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
