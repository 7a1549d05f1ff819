{{- include "kagami.defaults" . -}}
{{- if .Values.jobs.shrinkCheck }}
{{- $command := list "kagami" "quorum" "check-shrink"
  "--keep-brokers" (include "kagami.ids" (list . "broker"))
  "--keep-controllers" (include "kagami.ids" (list . "controller")) }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "kagami.metadata" (list . "shrink-check" "shrink-check") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    # A failed Job stays, because its log gives the reason.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  # A pod that cannot start would otherwise hold up the upgrade. Helm itself waits 300 s by default.
  activeDeadlineSeconds: 240
  template:
    {{- include "kagami.jobPod" (dict "root" . "component" "shrink-check" "command" $command) | nindent 4 }}
{{- end }}
