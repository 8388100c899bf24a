# One exhaustive search that uses the memory of several machines. It needs the image of
# simulate.yaml, in which `check` has the Cargo feature `distributed`.
#   kubectl apply -f search.yaml
#   kubectl wait --for=jsonpath='{.status.ready}'=4 --timeout=10m job/keepright-search
#   kubectl logs -f -l job-name=keepright-search,batch.kubernetes.io/job-completion-index=0
# Port 2101 has no authentication, so restrict access to it with a NetworkPolicy.
apiVersion: v1
kind: Service
metadata:
  name: keepright-search
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {job-name: keepright-search}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: keepright-search
  labels: {app.kubernetes.io/name: keepright-search}
spec:
  completionMode: Indexed
  completions: 4
  parallelism: 4
  # The search cannot run unless all pods start.
  backoffLimit: 0
  template:
    spec:
      subdomain: keepright-search
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 10001}
      containers:
        - name: check
          image: keepright-check:0.1.0
          command:
            - sh
            - -c
            # A worker listens at its own name, which enters DNS only after the pod has started.
            - >-
              until getent hosts "keepright-search-$JOB_COMPLETION_INDEX.keepright-search"; do sleep 1; done;
              exec check run zab --writes 2 --timeouts 2 --crashes 1 --por --process "$JOB_COMPLETION_INDEX" --hosts
              keepright-search-0.keepright-search:2101,keepright-search-1.keepright-search:2101,keepright-search-2.keepright-search:2101,keepright-search-3.keepright-search:2101
          ports:
            - {containerPort: 2101}
          resources:
            requests: {cpu: "4", memory: 24Gi}
            limits: {memory: 24Gi}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
