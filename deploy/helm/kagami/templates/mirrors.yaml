{{- include "kagami.defaults" . -}}
{{- if and .Values.mirrors.file (not .Values.tiering.rebuild) }}
{{- $command := list "kagami" "mirror" "apply" "--file" "/etc/kagami/mirrors/mirrors.toml" }}
{{- if .Values.mirrors.force }}
{{- $command = append $command "--force" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "kagami.metadata" (list . "mirrors" "mirrors") | nindent 2 }}
data:
  mirrors.toml: {{ toJson .Values.mirrors.file }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "kagami.metadata" (list . "mirrors" "mirrors") | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # Without --wait, the Job begins before the brokers are up.
  backoffLimit: 3
  template:
    {{- include "kagami.jobPod" (dict "root" . "component" "mirrors" "command" $command
      "sourcesSecret" .Values.mirrors.sourcesSecret
      "mount" (dict "name" "mirrors" "mountPath" "/etc/kagami/mirrors" "readOnly" true)
      "volume" (dict "name" "mirrors" "configMap" (dict "name" (printf "%s-mirrors" .Release.Name)))) | nindent 4 }}
{{- end }}
