# This job runs the new image with the new settings and secrets, before any server receives them.
{{ include "keepright.hook" (dict "root" . "name" "check" "weight" 1
  "events" "pre-install,pre-upgrade,pre-rollback" "seconds" .Values.checkTimeoutSeconds
  "annotations" (include "keepright.toolAnnotations" .)) }}
          args: [config, check, --strict, /conf/zoo.cfg, -Dmyid=1]
          volumeMounts: {{- include "keepright.mounts" . | nindent 12 }}
      volumes:
        - {name: data, emptyDir: {}}
        {{- include "keepright.toolVolumes" . | nindent 8 }}
