{{- include "kagami.defaults" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "kagami.metadata" (list . "controller" "controller") | nindent 2 }}
data:
  controller.properties: |
    {{- include "kagami.controller.properties" . | nindent 4 }}
  # Only empty controllers use this key. It is outside the pods' checksum, so that a new broker restarts no controller.
  founding.properties: |
    {{- if .Values.tiering.rebuild }}
    # The chart has no broker 0, so empty controllers wait for the rebuild.
    controller.quorum.founding.brokers=0
    {{- else }}
    controller.quorum.founding.brokers={{ include "kagami.ids" (list . "broker") }}
    {{- end }}
  # The whole configuration of controller 101, for `kagami storage format --restore`.
  restore.properties: |
    {{- include "kagami.controller.properties" . | nindent 4 }}
    node.id=101
    {{- include "kagami.tlsProperties" (list . "controller" 101) | replace "\n" "\n    " }}
  {{- if .Values.tiering.rebuild }}
  # For `kagami storage format --rebuild-from`.
  broker.properties: |
    {{- include "kagami.broker.properties" . | nindent 4 }}
  {{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "kagami.metadata" (list . "broker" "broker") | nindent 2 }}
data:
  broker.properties: |
    {{- include "kagami.broker.properties" . | nindent 4 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "kagami.metadata" (list . "command" "cluster") | nindent 2 }}
data:
  {{ .Release.Name }}.properties: |
    {{- include "kagami.clusterFile" . | nindent 4 }}
