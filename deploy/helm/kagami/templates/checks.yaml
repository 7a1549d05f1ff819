{{- /* Rules between values, for which a schema would give no readable message. This file renders nothing. */ -}}

{{- if or (gt (len .Release.Name) 40) (not (regexMatch "^[a-z][a-z0-9-]*$" .Release.Name)) }}
{{- fail "The release name becomes part of host names. Begin it with a letter, and use at most 40 characters, without dots." }}
{{- end }}

{{- if and (or .Values.auth.usersSecret .Values.auth.acls) (not .Values.tls.enabled) }}
{{- fail "auth needs tls.enabled, because the nodes and the Jobs authenticate with certificates." }}
{{- end }}

{{- with .Values.external }}
{{- if and .enabled (not (contains "{id}" .address)) }}
{{- fail "external.address must contain {id}, because each broker needs its own address. Example: berlin-{id}.example.org:9094" }}
{{- end }}
{{- if and .enabled (eq .type "NodePort") }}
{{- if not (splitList ":" .address | last | contains "{id}") }}
{{- fail "With NodePort, each broker needs its own port. Put {id} into the port of external.address, as in nodes.example.org:3100{id}" }}
{{- end }}
{{- if and $.Values.broker.bootstrapListener.mirror (not (toString .bootstrapPort | contains "{id}")) }}
{{- fail "With NodePort, each broker needs its own port. Put {id} into external.bootstrapPort, as in 3200{id}" }}
{{- end }}
{{- end }}
{{- end }}

{{- with .Values.broker.bootstrapListener }}
{{- if and .firstClusterId (not .mirror) }}
{{- fail "broker.bootstrapListener.firstClusterId has no effect without broker.bootstrapListener.mirror. Name the mirror." }}
{{- end }}
{{- end }}

{{- with .Values.console }}
{{- if and (or .tlsSecret .passwordSecret .hosts) (not (and .tlsSecret .passwordSecret .hosts)) }}
{{- fail "To reach the console through a Service, set console.tlsSecret, console.passwordSecret and console.hosts together." }}
{{- end }}
{{- end }}

{{- if and .Values.backup.enabled (not .Values.backup.claim) }}
{{- fail "backup.claim is missing. Create a PersistentVolumeClaim for the backups, and give its name." }}
{{- end }}

{{- $fixed := list "node.id" "broker.id" "broker.rack" "log.dir" "log.dirs" "metadata.log.dir" "mirror.salvage.dir"
  "listeners" "advertised.listeners" "metrics.listener" "quorum.listener" "controller.quorum.voters"
  "controlled.shutdown.wait.ms" "super.users" }}
{{- range $role := list "controller" "broker" }}
{{- range $key, $_ := (get $.Values $role).config }}
{{- if has $key $fixed }}
{{- fail (printf "%s.config sets %s, which the chart derives from its other values. Remove the key." $role $key) }}
{{- end }}
{{- if regexMatch "(password|sasl\\.jaas\\.config|keystore\\.key)$" $key }}
{{- fail (printf "%s.config sets %s, which would be readable in a ConfigMap. Move the key to %s.configSecret." $role $key $role) }}
{{- end }}
{{- end }}
{{- end }}
