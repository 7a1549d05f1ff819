{{- include "kagami.defaults" . -}}
{{- if .Values.console.enabled }}
{{- $console := .Values.console }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "kagami.metadata" (list . "console" "console") | nindent 2 }}
spec:
  # Sessions and charts are in the memory of one process.
  replicas: 1
  selector:
    matchLabels:
      {{- include "kagami.selector" (list . "console") | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kagami.labels" (list . "console" $console.podLabels) | nindent 8 }}
      annotations:
        checksum/config: {{ include "kagami.clusterFile" . | sha256sum | quote }}
        {{- with $console.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "kagami.pod" (list . $console) | nindent 6 }}
      containers:
        - name: console
          {{- include "kagami.container" (list . $console) | nindent 10 }}
          command: [kagami, console]
          args:
            {{- $clusters := prepend $console.clusters .Release.Name }}
            {{- if $console.signIn }}
            {{- /* The release's own cluster file has a certificate, and no SCRAM. */}}
            {{- $clusters = $console.clusters }}
            - --sign-in
            {{- end }}
            {{- range $clusters }}
            - {{ printf "--cluster=%s" . | quote }}
            {{- end }}
            {{- if $console.readOnly }}
            - --read-only
            {{- end }}
            {{- if $console.tlsSecret }}
            - --listen=0.0.0.0:9480
            - --certificate=/etc/kagami/console-tls/tls.crt
            - --key=/etc/kagami/console-tls/tls.key
            {{- if $console.passwordSecret }}
            - --password-file=/etc/kagami/console-password/password
            {{- end }}
            {{- range $console.hosts }}
            - {{ printf "--host=%s" . | quote }}
            {{- end }}
          ports:
            - {name: https, containerPort: 9480}
          readinessProbe:
            tcpSocket: {port: https}
            {{- end }}
          {{- with $console.extraEnv }}
          env: {{ toJson . }}
          {{- end }}
          volumeMounts:
            {{- include "kagami.entries" $console.extraVolumeMounts | indent 12 }}
            {{- include "kagami.commandMounts" . | nindent 12 }}
            {{- if $console.tlsSecret }}
            - {name: console-tls, mountPath: /etc/kagami/console-tls, readOnly: true}
            {{- end }}
            {{- if $console.passwordSecret }}
            - {name: console-password, mountPath: /etc/kagami/console-password, readOnly: true}
            {{- end }}
      volumes:
        {{- include "kagami.entries" $console.extraVolumes | indent 8 }}
        {{- include "kagami.commandVolumes" (list . .Values.mirrors.sourcesSecret) | nindent 8 }}
        {{- if $console.tlsSecret }}
        {{- include "kagami.secretVolume" (list "console-tls" $console.tlsSecret) | nindent 8 }}
        {{- end }}
        {{- if $console.passwordSecret }}
        {{- include "kagami.secretVolume" (list "console-password" $console.passwordSecret) | nindent 8 }}
        {{- end }}
{{- if $console.tlsSecret }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "kagami.metadata" (list . "console" "console") | nindent 2 }}
spec:
  selector:
    {{- include "kagami.selector" (list . "console") | nindent 4 }}
  ports:
    - {name: https, port: 9480}
{{- end }}
{{- end }}
