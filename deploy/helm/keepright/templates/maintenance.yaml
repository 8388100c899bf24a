{{- /*
In maintenance mode, the StatefulSet has no replicas, and an idle pod mounts each volume. A changed
pod template would not work, because a rollout cannot proceed without a quorum.
*/}}
{{- if .Values.maintenance }}
{{- $name := include "keepright.name" . }}
{{- $claims := dict }}
{{- range untilStep 1 (add1 .Values.replicas | int) 1 }}
{{- $_ := set $claims (print "maintenance-" .) (printf "data-%s-%d" $name .) }}
{{- end }}
{{- with .Values.backup.claim }}
{{- $_ := set $claims "backups" . }}
{{- end }}
{{- range $suffix, $claim := $claims }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-{{ $suffix }}
  labels:
    {{- include "keepright.labels" $ | nindent 4 }}
    app.kubernetes.io/component: maintenance
  annotations: {{- include "keepright.toolAnnotations" $ | nindent 4 }}
spec:
  {{- include "keepright.pod" $ | nindent 2 }}
  containers:
    - {{ include "keepright.container" $ | indent 6 | trim }}
      args: [idle]
      resources: {{ toJson $.Values.resources }}
      volumeMounts: {{- include "keepright.mounts" $ | nindent 8 }}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: {{ quote $claim }}}
    {{- include "keepright.toolVolumes" $ | nindent 4 }}
{{- end }}
---
# A rollback to this revision would stop all servers. This job rejects it by missing its deadline.
{{ include "keepright.hook" (dict "root" . "name" "reject-rollback" "weight" 0
  "events" "pre-rollback" "seconds" 1) }}
          args: [idle]
{{- end }}
