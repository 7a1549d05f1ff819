{{/* Parts of the pods of controllers and brokers. Each template takes (list $ ROLE). */}}

{{/* Kubernetes replaces $(NODE_ID), so no shell is needed. */}}
{{- define "kagami.nodeArguments" -}}
{{- $ := index . 0 -}}
{{- $role := index . 1 -}}
{{- $host := include "kagami.host" (list $ $role "$(NODE_ID)") -}}
{{- if eq $role "controller" -}}
- --config=/etc/kagami/config/founding.properties
{{ end -}}
- --config=/etc/kagami/config/{{ $role }}.properties
{{- if and (eq $role "broker") $.Values.tiering.credentialsSecret }}
- --config=/etc/kagami/store/store.properties
{{- end }}
{{- if and (eq $role "broker") $.Values.witness.credentialsSecret }}
- --config=/etc/kagami/witness/witness.properties
{{- end }}
{{- if and (eq $role "broker") $.Values.auth.saslSecret }}
- --config=/etc/kagami/sasl/sasl.properties
{{- end }}
{{- if (get $.Values $role).configSecret }}
- --config=/etc/kagami/secret-config/secret.properties
{{- end }}
- --override=node.id=$(NODE_ID)
{{- if eq $role "broker" }}
{{- $advertised := printf "INTERNAL://%s:9091,CLIENT://%s:9092" $host $host }}
{{- if $.Values.external.enabled }}
{{- $advertised = printf "%s,EXTERNAL://%s" $advertised (replace "{id}" "$(NODE_ID)" $.Values.external.address) }}
{{- end }}
{{- if $.Values.auth.clientCaSecret }}
{{- $advertised = printf "%s,CERTS://%s:9096" $advertised $host }}
{{- if $.Values.external.enabled }}
{{- $address := printf "%s:%v" (splitList ":" $.Values.external.address | first) $.Values.external.certificatePort }}
{{- $advertised = printf "%s,EXTERNALCERTS://%s" $advertised (replace "{id}" "$(NODE_ID)" $address) }}
{{- end }}
{{- end }}
- --override=advertised.listeners={{ $advertised }}
{{- if $.Values.broker.rackLabel }}
- --override=broker.rack=$(RACK)
{{- end }}
{{- end }}
{{- range include "kagami.tlsProperties" (list $ $role "$(NODE_ID)") | splitList "\n" | compact }}
- --override={{ . }}
{{- end }}
{{- end }}

{{- define "kagami.nodeVariables" -}}
{{- $ := index . 0 -}}
- name: NODE_ID
  valueFrom:
    fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
{{- with (get $.Values (index . 1)).rackLabel }}
- name: RACK
  valueFrom:
    fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}
{{- end }}
{{- include "kagami.entries" (get $.Values (index . 1)).extraEnv }}
{{- end }}

{{- define "kagami.nodeMounts" -}}
{{- $ := index . 0 -}}
- {name: data, mountPath: /var/lib/kagami}
- {name: config, mountPath: /etc/kagami/config, readOnly: true}
{{- include "kagami.entries" (get $.Values (index . 1)).extraVolumeMounts }}
{{- if (get $.Values (index . 1)).configSecret }}
- {name: secret-config, mountPath: /etc/kagami/secret-config, readOnly: true}
{{- end }}
{{- if $.Values.tls.enabled }}
- {name: tls, mountPath: /etc/kagami/tls, readOnly: true}
{{- end }}
{{- if $.Values.masterKeys.secret }}
- {name: master-keys, mountPath: /etc/kagami/master-keys, readOnly: true}
{{- end }}
{{- $readsStore := or (eq (index . 1) "broker") $.Values.tiering.rebuild }}
{{- if and $readsStore $.Values.tiering.credentialsSecret }}
- {name: store, mountPath: /etc/kagami/store, readOnly: true}
{{- end }}
{{- if and $readsStore $.Values.tiering.caSecret }}
- {name: store-ca, mountPath: /etc/kagami/store-ca, readOnly: true}
{{- end }}
{{- if and (eq (index . 1) "broker") $.Values.witness.credentialsSecret }}
- {name: witness, mountPath: /etc/kagami/witness, readOnly: true}
{{- end }}
{{- if and (eq (index . 1) "broker") $.Values.witness.caSecret }}
- {name: witness-ca, mountPath: /etc/kagami/witness-ca, readOnly: true}
{{- end }}
{{- if and (eq (index . 1) "broker") $.Values.auth.clientCaSecret }}
- {name: client-ca, mountPath: /etc/kagami/client-ca, readOnly: true}
{{- end }}
{{- if and (eq (index . 1) "broker") $.Values.auth.saslSecret }}
- {name: sasl, mountPath: /etc/kagami/sasl, readOnly: true}
{{- end }}
{{- end }}

{{- define "kagami.nodeVolumes" -}}
{{- $ := index . 0 -}}
{{- $role := index . 1 -}}
- name: config
  configMap: {name: {{ $.Release.Name }}-{{ $role }}}
{{- include "kagami.entries" (get $.Values $role).extraVolumes }}
{{- with (get $.Values $role).configSecret }}
{{ include "kagami.secretVolume" (list "secret-config" .) }}
{{- end }}
{{- $tlsSecret := include "kagami.tlsSecret" . }}
{{- if and $.Values.tls.enabled $.Values.tls.secretPerNode }}
- name: tls
  projected:
    defaultMode: 288
    sources:
      {{- range $id := include "kagami.ids" . | splitList "," }}
      - secret:
          name: {{ $tlsSecret }}-{{ $id }}
          items:
            {{- range list "tls.crt" "tls.key" "ca.crt" }}
            - {key: {{ . }}, path: {{ $id }}/{{ . }}}
            {{- end }}
      {{- end }}
{{- else if $.Values.tls.enabled }}
{{ include "kagami.secretVolume" (list "tls" $tlsSecret) }}
{{- end }}
{{- with $.Values.masterKeys.secret }}
{{ include "kagami.secretVolume" (list "master-keys" .) }}
{{- end }}
{{- if or (eq $role "broker") $.Values.tiering.rebuild }}
{{- with $.Values.tiering.credentialsSecret }}
{{ include "kagami.secretVolume" (list "store" .) }}
{{- end }}
{{- with $.Values.tiering.caSecret }}
{{ include "kagami.secretVolume" (list "store-ca" .) }}
{{- end }}
{{- end }}
{{- if eq $role "broker" }}
{{- with $.Values.witness.credentialsSecret }}
{{ include "kagami.secretVolume" (list "witness" .) }}
{{- end }}
{{- with $.Values.witness.caSecret }}
{{ include "kagami.secretVolume" (list "witness-ca" .) }}
{{- end }}
{{- with $.Values.auth.clientCaSecret }}
{{ include "kagami.secretVolume" (list "client-ca" .) }}
{{- end }}
{{- with $.Values.auth.saslSecret }}
{{ include "kagami.secretVolume" (list "sasl" .) }}
{{- end }}
{{- end }}
{{- end }}
