{{- /*
The Secret is a hook, so that Helm creates it once and never changes it. As a part of the release,
it would get its retired keys back in a rollback. Like the volumes, it outlives the release.
*/}}
{{- $name := include "keepright.name" . }}
{{- if and .Release.IsInstall (not .Values.existingSecret) }}
{{- if not (lookup "v1" "Secret" .Release.Namespace $name) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "keepright.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "0"
data:
  ensemble.key: {{ randBytes 32 | b64enc }}
  superuser: {{ printf "digest super:%s" (randAlphaNum 32) | b64enc }}
{{- end }}
{{- end }}
