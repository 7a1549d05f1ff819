{{/* Names, labels and addresses. A template with a list as its argument takes (list $ ROLE) or (list $ ROLE ID). */}}

{{- define "kagami.selector" -}}
app.kubernetes.io/name: kagami
app.kubernetes.io/instance: {{ (index . 0).Release.Name | quote }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{/* (list $ COMPONENT LABELS). The selector wins over LABELS, and those win over commonLabels. */}}
{{- define "kagami.labels" -}}
{{- $selector := include "kagami.selector" . | fromYaml -}}
{{ mergeOverwrite dict (index . 0).Values.commonLabels (index . 2) $selector | toYaml }}
{{- end }}

{{/* The metadata of the object RELEASE-SUFFIX: (list $ COMPONENT SUFFIX), and perhaps further labels. */}}
{{- define "kagami.metadata" -}}
{{- $ := index . 0 -}}
name: {{ $.Release.Name }}-{{ index . 2 }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- $labels := merge (dict "app.kubernetes.io/managed-by" $.Release.Service) (slice . 3 | first | default dict) }}
  {{- include "kagami.labels" (list $ (index . 1) $labels) | nindent 2 }}
{{- end }}

{{- define "kagami.firstId" -}}
{{ eq (index . 1) "controller" | ternary 101 1 }}
{{- end }}

{{/* The node ids of a role, with commas between. */}}
{{- define "kagami.ids" -}}
{{- $first := include "kagami.firstId" . | int -}}
{{- $count := (get (index . 0).Values (index . 1)).replicas -}}
{{ untilStep $first (add $first $count | int) 1 | join "," }}
{{- end }}

{{/* Without the cluster's domain, which the search list of each pod adds. */}}
{{- define "kagami.host" -}}
{{- $ := index . 0 -}}
{{- $set := printf "%s-%s" $.Release.Name (index . 1) -}}
{{ $set }}-{{ index . 2 }}.{{ $set }}.{{ $.Release.Namespace }}.svc
{{- end }}

{{/* ROLE may also be "admin". */}}
{{- define "kagami.tlsSecret" -}}
{{- $ := index . 0 -}}
{{ get $.Values.tls (printf "%sSecret" (index . 1)) | default (printf "%s-%s-tls" $.Release.Name (index . 1)) }}
{{- end }}

{{/* A broker's listeners. A bootstrap listener names the listener whose addresses it gives out. */}}
{{- define "kagami.brokerListeners" -}}
- {name: internal, port: 9091}
- {name: client, port: 9092}
{{- if .Values.broker.bootstrapListener.mirror }}
- {name: clientboot, port: 9093, leadsTo: client}
{{- end }}
{{- if .Values.external.enabled }}
- {name: external, port: 9094}
{{- if .Values.broker.bootstrapListener.mirror }}
- {name: externalboot, port: 9095, leadsTo: external}
{{- end }}
{{- end }}
{{- if .Values.auth.clientCaSecret }}
- {name: certs, port: 9096, certificates: true}
{{- if .Values.external.enabled }}
- {name: externalcerts, port: 9097, certificates: true}
{{- end }}
{{- end }}
{{- end }}

{{- define "kagami.metricsPort" -}}
{{ eq . "controller" | ternary 9493 9492 }}
{{- end }}
