{{- /*
Two jobs keep the membership equal to `replicas`.

The first runs before the resources change, and removes the servers whose pods are about to be
deleted. If the current ConfigMap is missing or has the same members, it needs no quorum, so that Helm
can repair an ensemble that is down. The job reads that ConfigMap itself, because a rollback uses the
hooks as they were rendered earlier.

The second runs afterwards. It waits until any new servers are ready, and then sets the members. An
installation needs it too, because old volumes may hold another list. It also stores the list in the
data, so that a server that restarts during an upgrade does not take its quorum from a longer file.
*/}}
{{- if not .Values.maintenance }}
{{- $name := include "keepright.name" . }}
{{- $members := include "keepright.members" . | trim }}
{{- $hooks := dict "remove" "pre-upgrade,pre-rollback" "set" "post-install,post-upgrade,post-rollback" }}
{{- range $step, $events := $hooks }}
---
{{ include "keepright.hook" (dict "root" $ "name" (print $step "-members") "weight" 2
  "events" $events "seconds" (add $.Values.reconfigTimeoutSeconds $.Values.checkTimeoutSeconds)) }}
          args:
            - set-members
            - --auth=/secret/superuser
            - --timeout={{ $.Values.reconfigTimeoutSeconds }}
            {{- if eq $step "remove" }}
            - --remove-only
            - --deployed=/conf/members
            {{- end }}
            {{- range splitList "\n" $members }}
            - {{ quote . }}
            {{- end }}
          volumeMounts:
            - {name: secret, mountPath: /secret, readOnly: true}
            - {name: config, mountPath: /conf, readOnly: true}
      volumes:
        {{- include "keepright.superuserVolume" $ | nindent 8 }}
        - name: config
          configMap: {name: {{ $name }}, optional: true}
{{- end }}
{{- end }}
