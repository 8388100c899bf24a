{{/* The name of the resources. It leaves space for the suffixes of pods and jobs. */}}
{{- define "keepright.name" -}}
{{- $name := .Release.Name -}}
{{- if not (contains "keepright" $name) }}{{ $name = printf "%s-keepright" $name }}{{ end -}}
{{- $name | trunc 45 | trimSuffix "-" -}}
{{- end }}

{{- define "keepright.secret" -}}
{{ .Values.existingSecret | default (include "keepright.name" .) }}
{{- end }}

{{/* Prints a value. Helm reads numbers as floats, and would print a million as 1e+06. */}}
{{- define "keepright.text" -}}
{{ kindIs "float64" . | ternary (int64 .) . }}
{{- end }}

{{/* The labels of all resources, including the pods of the jobs. */}}
{{- define "keepright.labels" -}}
app.kubernetes.io/name: keepright
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "keepright.serverLabels" -}}
{{ include "keepright.labels" . }}
app.kubernetes.io/component: server
{{- end }}

{{/* One server.N line for each replica. The pod NAME-1 is server 1. */}}
{{- define "keepright.members" -}}
{{- $name := include "keepright.name" . -}}
{{- $domain := printf "%s-servers.%s.svc.%s" $name .Release.Namespace .Values.clusterDomain -}}
{{- range $id := untilStep 1 (add1 .Values.replicas | int) 1 }}
server.{{ $id }}={{ $name }}-{{ $id }}.{{ $domain }}:2888:3888;2181
{{- end }}
{{- end }}

{{/* The keys of zoo.cfg, without the members. */}}
{{- define "keepright.settings" -}}
dataDir=/data
dynamicConfigFile=/conf/members
# Empty servers start a new ensemble only if every server reports that it is empty.
bootstrapWait=forever
shutdownWaitMs={{ mul .Values.rollout.quorumWaitSeconds 1000 }}
reconfigEnabled=true
standaloneEnabled=false
ensembleKeyFile=/secret/ensemble.key
superDigestAuthFile=/secret/superuser
metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
metricsProvider.httpPort=7000
{{- /* Other values of these keys would be valid, but would break the probes, jobs or volumes. */}}
{{- $reserved := list "dataDir" "dataLogDir" "dynamicConfigFile" "bootstrapWait" "shutdownWaitMs"
  "reconfigEnabled" "standaloneEnabled" "ensembleKeyFile" "superDigestAuthFile"
  "clientPort" "clientPortAddress" "leaderServes" "admin.enableServer" "admin.serverAddress"
  "admin.serverPort" "admin.forceHttps" "metricsProvider.className" "metricsProvider.httpPort" }}
{{- range $key, $value := .Values.config }}
{{- if not (kindIs "invalid" $value) }}
{{- if has (trimPrefix "zookeeper." $key) $reserved }}
{{- fail (printf "the chart depends on the value of %s; remove this key from `config`" $key) }}
{{- end }}
{{ $key }}={{ include "keepright.text" $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields that the pods of the servers and of the jobs share. */}}
{{- define "keepright.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
# As process 1, the program would ignore a SIGTERM for which it has no handler yet.
shareProcessNamespace: true
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "keepright.container" -}}
name: keepright
{{- $tag := .Values.image.tag | default .Chart.AppVersion | include "keepright.text" }}
image: {{ printf "%s:%s" .Values.image.repository $tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "keepright.mounts" -}}
- {name: data, mountPath: /data}
- {name: config, mountPath: /conf, readOnly: true}
- {name: secret, mountPath: /secret, readOnly: true}
{{- if .Values.tlsSecret }}
- {name: tls, mountPath: /tls, readOnly: true}
{{- end }}
{{- end }}

{{/* The mode 288 is 0440. */}}
{{- define "keepright.secretVolumes" -}}
- name: secret
  secret: {secretName: {{ include "keepright.secret" . }}, defaultMode: 288}
{{- with .Values.tlsSecret }}
- name: tls
  secret: {secretName: {{ quote . }}, defaultMode: 288}
{{- end }}
{{- end }}

{{- define "keepright.superuserVolume" -}}
- name: secret
  secret:
    secretName: {{ include "keepright.secret" . }}
    items: [{key: superuser, path: superuser}]
    defaultMode: 288
{{- end }}

{{/* The annotations and volumes that give a tool the files of this revision's servers. */}}
{{- define "keepright.toolAnnotations" -}}
keepright/settings: {{ include "keepright.settings" . | quote }}
keepright/members: {{ include "keepright.members" . | trim | quote }}
{{- end }}

{{- define "keepright.toolVolumes" -}}
- name: config
  downwardAPI:
    items:
      - {path: zoo.cfg, fieldRef: {fieldPath: "metadata.annotations['keepright/settings']"}}
      - {path: members, fieldRef: {fieldPath: "metadata.annotations['keepright/members']"}}
{{ include "keepright.secretVolumes" . }}
{{- end }}

{{/* Limits an admission policy to the updates of the StatefulSet, or of one of its subresources. */}}
{{- define "keepright.updates" -}}
namespaceSelector:
  matchLabels: {kubernetes.io/metadata.name: {{ quote .root.Release.Namespace }}}
objectSelector: {}
matchPolicy: Equivalent
resourceRules:
  - apiGroups: [apps]
    apiVersions: [v1]
    resources: [{{ .resource }}]
    resourceNames: [{{ include "keepright.name" .root }}]
    operations: [UPDATE]
    scope: Namespaced
{{- end }}

{{/* A Job that Helm runs as a hook. The caller continues with the fields of the container. */}}
{{- define "keepright.hook" -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "keepright.name" .root }}-{{ .name }}
  labels: {{- include "keepright.labels" .root | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .events }}
    helm.sh/hook-weight: {{ quote .weight }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ int .seconds }}
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        {{- include "keepright.labels" .root | nindent 8 }}
        app.kubernetes.io/component: hook
      {{- with .annotations }}
      annotations: {{- nindent 8 . }}
      {{- end }}
    spec:
      {{- include "keepright.pod" .root | nindent 6 }}
      restartPolicy: Never
      containers:
        - {{ include "keepright.container" .root | indent 10 | trim }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 64Mi}
{{- end }}
