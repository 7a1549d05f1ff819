{{/* What all pods share. */}}

{{/* The argument is (list $ VALUES), where VALUES has nodeSelector and tolerations. */}}
{{- define "kagami.pod" -}}
{{- $ := index . 0 -}}
automountServiceAccountToken: false
# A release named kagami would otherwise get variables that begin with KAGAMI_.
enableServiceLinks: false
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if $.Values.fixedUser }}
{{- $context = merge $context (dict "runAsUser" 9092 "runAsGroup" 9092 "fsGroup" 9092) }}
{{- end }}
securityContext: {{ mergeOverwrite $context $.Values.podSecurityContext | toJson }}
{{- with $.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with (index . 1).nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with (index . 1).tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* The argument is (list $ VALUES), where VALUES has resources. */}}
{{- define "kagami.container" -}}
{{- $ := index . 0 -}}
image: {{ printf "%s:%s" $.Values.image.repository ($.Values.image.tag | default $.Chart.AppVersion) | quote }}
imagePullPolicy: {{ $.Values.image.pullPolicy }}
{{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
securityContext: {{ mergeOverwrite $context $.Values.containerSecurityContext | toJson }}
resources: {{ (index . 1).resources | default dict | toJson }}
{{- end }}

{{/* Further entries of a list, each on a new line. */}}
{{- define "kagami.entries" -}}
{{- range . }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The volume for a Secret: (list VOLUME SECRET). 288 is the mode 0440. */}}
{{- define "kagami.secretVolume" -}}
- name: {{ index . 0 }}
  secret: {secretName: {{ index . 1 | quote }}, defaultMode: 288}
{{- end }}

{{/* With these three, `kagami` acts on this release as its administrator. */}}
{{- define "kagami.commandVariables" -}}
- {name: KAGAMI_CLUSTER, value: {{ quote .Release.Name }}}
{{- end }}

{{- define "kagami.commandMounts" -}}
- {name: clusters, mountPath: /etc/kagami/clusters, readOnly: true}
{{- if .Values.tls.enabled }}
- {name: admin, mountPath: /etc/kagami/admin, readOnly: true}
{{- end }}
{{- end }}

{{/* The argument is (list $ SECRET), where SECRET has the files of further clusters, or is empty. */}}
{{- define "kagami.commandVolumes" -}}
{{- $ := index . 0 -}}
- name: clusters
  projected:
    defaultMode: 288
    sources:
      - configMap: {name: {{ $.Release.Name }}-cluster}
      {{- with index . 1 }}
      - secret: {name: {{ quote . }}}
      {{- end }}
{{- if $.Values.tls.enabled }}
{{ include "kagami.secretVolume" (list "admin" (include "kagami.tlsSecret" (list $ "admin"))) }}
{{- end }}
{{- end }}

{{/* The pod of a Job that runs one command. The argument has root, component, command, and perhaps sourcesSecret,
     mount and volume. */}}
{{- define "kagami.jobPod" -}}
{{- $root := .root -}}
metadata:
  labels:
    {{- include "kagami.labels" (list $root .component $root.Values.jobs.podLabels) | nindent 4 }}
  {{- with $root.Values.jobs.podAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  restartPolicy: Never
  {{- include "kagami.pod" (list $root $root.Values.jobs) | nindent 2 }}
  containers:
    - name: {{ .component }}
      {{- include "kagami.container" (list $root $root.Values.jobs) | nindent 6 }}
      command: {{ toJson .command }}
      env:
        {{- include "kagami.commandVariables" $root | nindent 8 }}
        {{- include "kagami.entries" $root.Values.jobs.extraEnv | indent 8 }}
      volumeMounts:
        {{- include "kagami.entries" $root.Values.jobs.extraVolumeMounts | indent 8 }}
        {{- include "kagami.commandMounts" $root | nindent 8 }}
        {{- with .mount }}
        - {{ toJson . }}
        {{- end }}
  volumes:
    {{- include "kagami.entries" $root.Values.jobs.extraVolumes | indent 4 }}
    {{- include "kagami.commandVolumes" (list $root .sourcesSecret) | nindent 4 }}
    {{- with .volume }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
