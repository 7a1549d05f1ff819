{{- include "kagami.defaults" . -}}
{{- if .Values.backup.enabled }}
{{- $command := list "kagami" "quorum" "backup" "--to" (printf "/var/backups/kagami/%s.snapshot" .Release.Name) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "kagami.metadata" (list . "backup" "backup") | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A pod that cannot start would otherwise hold up all later backups, and never count as failed.
      activeDeadlineSeconds: 900
      template:
        {{- include "kagami.jobPod" (dict "root" . "component" "backup" "command" $command
          "mount" (dict "name" "backups" "mountPath" "/var/backups/kagami")
          "volume" (dict "name" "backups" "persistentVolumeClaim" (dict "claimName" .Values.backup.claim))) | nindent 8 }}
{{- end }}
