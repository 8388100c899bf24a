{{- /*
A rollout starts with the highest pod, even if another one is down. This policy rejects a new pod
template while the quorum needs every running server, whichever tool sends it.

A rollout in progress may itself be the cause, so it can be corrected or undone. The exception is a
pod that is terminating after others were replaced, because the next rollout would delete a second.
*/}}
{{- if .Values.rollout.admissionPolicy }}
{{- $name := include "keepright.name" . }}
{{- $policy := printf "%s.%s" $name .Release.Namespace }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}
  labels: {{- include "keepright.labels" . | nindent 4 }}
spec:
  matchConstraints:
    {{- include "keepright.updates" (dict "root" . "resource" "statefulsets") | nindent 4 }}
  matchConditions:
    # An operator can remove the annotation, and the next upgrade restores it.
    - name: enabled
      expression: >-
        [object, oldObject].all(it,
        it.metadata.?annotations[?'keepright/admission-policy'].orValue('') == 'true')
    - name: rollout
      expression: object.spec.replicas > 0 && object.spec.template != oldObject.spec.template
  variables:
    - name: ready
      expression: oldObject.status.?readyReplicas.orValue(0)
    - name: updated
      expression: oldObject.status.?updatedReplicas.orValue(0)
    - name: needsAll
      expression: >-
        variables.ready < oldObject.spec.replicas &&
        variables.ready == oldObject.spec.replicas / 2 + 1
    - name: inProgress
      expression: >-
        oldObject.status.?currentRevision.orValue('') != oldObject.status.?updateRevision.orValue('')
    # A terminating pod counts as neither current nor updated.
    - name: isTerminating
      expression: >-
        variables.updated > 0 &&
        variables.updated + oldObject.status.?currentReplicas.orValue(0) < oldObject.status.replicas
  validations:
    - expression: >-
        !variables.needsAll || object.spec.replicas < oldObject.spec.replicas ||
        (variables.inProgress && !variables.isTerminating)
      message: >-
        a pod is not ready, and the quorum needs all others; repair or delete that pod first. If
        this change is the repair, repeat it after `kubectl annotate statefulset {{ $name }}
        keepright/admission-policy-`
---
# `kubectl scale` would delete the pods of servers that remain members. Helm does not use this
# subresource.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}.scale
  labels: {{- include "keepright.labels" . | nindent 4 }}
spec:
  matchConstraints:
    {{- include "keepright.updates" (dict "root" . "resource" "statefulsets/scale") | nindent 4 }}
  validations:
    - expression: object.spec.?replicas.orValue(0) in [0, {{ .Values.replicas }}]
      message: >-
        this command does not change the membership; run `helm upgrade` with another value of
        `replicas`
{{- range $policy := list $policy (print $policy ".scale") }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}
  labels: {{- include "keepright.labels" $ | nindent 4 }}
spec:
  policyName: {{ $policy }}
  validationActions: [Deny]
{{- end }}
{{- end }}
