{{- include "kagami.defaults" . -}}
{{- $monitoring := .Values.monitoring }}
{{- if $monitoring.podMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "kagami.metadata" (list . "monitoring" "nodes" $monitoring.podMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: kagami
      app.kubernetes.io/instance: {{ quote .Release.Name }}
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: In, values: [controller, broker]}
  podMetricsEndpoints:
    - port: metrics
      # The age of a scrape counts as lag.
      interval: 10s
      # The alerts and the dashboard need these labels. A pod keeps its name, but not its address.
      relabelings:
        - {action: replace, targetLabel: job, replacement: kagami}
        - {action: replace, targetLabel: cluster, replacement: {{ quote .Release.Name }}}
        - {action: replace, targetLabel: namespace, replacement: {{ quote .Release.Namespace }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if $monitoring.alerts.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "kagami.metadata" (list . "monitoring" "alerts" $monitoring.alerts.labels) | nindent 2 }}
spec:
  {{- .Files.Get "files/alerts.yml" | required "the chart lacks files/alerts.yml" | nindent 2 }}
    # Tells the alerts what to expect, even if no pod of this release has ever run.
    - name: kagami-release
      rules:
        - record: kagami:installed
          expr: vector(1)
          labels:
            namespace: {{ quote .Release.Namespace }}
            cluster: {{ quote .Release.Name }}
            scraped: {{ quote $monitoring.podMonitor.enabled }}
            backup: {{ quote .Values.backup.enabled }}
{{- end }}
{{- if $monitoring.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "kagami.metadata" (list . "monitoring" "dashboard" $monitoring.dashboard.labels) | nindent 2 }}
data:
  kagami.json: |
    {{- .Files.Get "files/dashboard.json" | required "the chart lacks files/dashboard.json" | nindent 4 }}
{{- end }}
