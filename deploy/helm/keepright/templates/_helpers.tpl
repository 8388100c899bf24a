{{/* The name of the resources. It leaves space for the suffixes of pods and jobs. */}}
{{- define "keepright.name" -}}
{{- $name := .Release.Name -}}
{{- if not (contains "keepright" $name) }}{{ $name = printf "%s-keepright" $name }}{{ end -}}
{{- $name | trunc 45 | trimSuffix "-" -}}
{{- end }}

{{- define "keepright.secret" -}}
{{ .Values.existingSecret | default (include "keepright.name" .) }}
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
# Empty servers start a new ensemble only if every server reports that it is empty.
bootstrapWait=forever
reconfigEnabled=true
standaloneEnabled=false
ensembleKeyFile=/secret/ensemble.key
superDigestAuthFile=/secret/superuser
metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
metricsProvider.httpPort=7000
{{- range $key, $value := .Values.config }}
{{- /* Helm reads numbers as floats, and would print a million as 1e+06. */}}
{{ $key }}={{ kindIs "float64" $value | ternary (int64 $value) $value }}
{{- end }}
{{- end }}

{{/* The fields that the pods of the servers and of the jobs share. */}}
{{- define "keepright.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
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
image: {{ printf "%s:%v" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
