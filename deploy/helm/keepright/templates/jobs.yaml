{{- /*
Two jobs keep the membership equal to `replicas`.

The first runs before the resources change, and removes the servers whose pods are about to be
deleted. It needs a quorum, so an upgrade omits it if the members stay the same or the servers are
stopped. A rollback uses the hooks as they were rendered earlier, so it always has the job.

The second runs afterwards. It waits until any new servers are ready, and then sets the members. An
installation needs it too, because old volumes may hold another list. It also stores the list in the
data, so that a server that restarts during an upgrade does not take its quorum from a longer file.
*/}}
{{- if not .Values.maintenance }}
{{- $name := include "keepright.name" . }}
{{- $members := include "keepright.members" . | trim }}
{{- $listed := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "data" "members" "" | trim }}
{{- $pods := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" -1 | int }}
{{- $hooks := dict "remove" "pre-upgrade,pre-rollback" "set" "post-install,post-upgrade,post-rollback" }}
{{- if or (eq $pods 0) (and (eq $listed $members) (eq $pods (int .Values.replicas))) }}
{{- $_ := set $hooks "remove" "pre-rollback" }}
{{- end }}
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
            {{- end }}
            {{- range splitList "\n" $members }}
            - {{ quote . }}
            {{- end }}
          volumeMounts:
            - {name: secret, mountPath: /secret, readOnly: true}
      volumes: {{- include "keepright.superuserVolume" $ | nindent 8 }}
{{- end }}
{{- end }}
