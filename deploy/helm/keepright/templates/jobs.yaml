{{- /*
Two jobs keep the membership equal to `replicas`.

The first runs before the resources change. It removes the servers whose pods are about to be
deleted. It also stores the members in the data, so that a server that restarts during the upgrade
does not take its quorum from a longer list in zoo.cfg.

The second runs afterwards. It waits until the new servers are ready, and then adds them.
*/}}
{{- $hooks := dict "remove" "pre-upgrade,pre-rollback" "add" "post-upgrade,post-rollback" }}
{{- range $step, $hook := $hooks }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "keepright.name" $ }}-{{ $step }}-members
  labels: {{- include "keepright.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $hook }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # The command retries by itself.
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- include "keepright.labels" $ | nindent 8 }}
        app.kubernetes.io/component: reconfig
    spec:
      {{- include "keepright.pod" $ | nindent 6 }}
      restartPolicy: Never
      containers:
        - {{ include "keepright.container" $ | indent 10 | trim }}
          args:
            - set-members
            - --auth=/secret/superuser
            - --timeout={{ $.Values.reconfigTimeoutSeconds }}
            {{- if eq $step "remove" }}
            - --remove-only
            {{- end }}
            {{- range include "keepright.members" $ | trim | splitList "\n" }}
            - {{ quote . }}
            {{- end }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 64Mi}
          volumeMounts:
            - {name: secret, mountPath: /secret, readOnly: true}
      volumes:
        - name: secret
          secret:
            secretName: {{ include "keepright.secret" $ }}
            items: [{key: superuser, path: superuser}]
            defaultMode: 288 # 0440
{{- end }}
