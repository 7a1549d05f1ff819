{{- include "kagami.defaults" . -}}
{{- /* Rules between values, for which a schema would give no readable message. This file renders nothing. */ -}}

{{- if or (gt (len .Release.Name) 40) (not (regexMatch "^[a-z][a-z0-9-]*$" .Release.Name)) }}
{{- fail "The release name becomes part of host names. Begin it with a letter, and use at most 40 characters, without dots." }}
{{- end }}

{{- if eq (toString .Values.enabled) "false" }}
{{- fail "enabled is false, but only a parent chart can leave this chart out. Give its dependency a condition, such as kagami.enabled." }}
{{- end }}

{{- if not (regexMatch "^[A-Za-z0-9_-]{22}$" .Values.clusterId) }}
{{- fail (printf "clusterId is %q, which is not a cluster id. For a new cluster, make one with `kagami storage random-uuid`. An existing cluster must keep its id." .Values.clusterId) }}
{{- end }}

{{- if regexMatch "@|:[^/]*$" .Values.image.repository }}
{{- fail "image.repository must have no tag or digest, as in registry.example.org/kagami. Put the tag into image.tag." }}
{{- end }}

{{- range $role := list "controller" "broker" }}
{{- $size := (get $.Values $role).storage.size | toString }}
{{- if not (regexMatch "^[0-9]+(\\.[0-9]+)?[EPTGM]i?$" $size) }}
{{- fail (printf "%s.storage.size is %q. Give a number with a unit of Kubernetes, such as 500Gi or 2Ti." $role $size) }}
{{- end }}
{{- end }}

{{- if and (or .Values.auth.usersSecret .Values.auth.acls .Values.auth.clientCaSecret) (not .Values.tls.enabled) }}
{{- fail "auth needs tls.enabled, because the nodes and the Jobs authenticate with certificates." }}
{{- end }}

{{- if and .Values.auth.saslSecret (not .Values.auth.usersSecret) }}
{{- fail "auth.saslSecret has no effect without auth.usersSecret, which turns SASL on. Set both." }}
{{- end }}

{{- with .Values.external }}
{{- if and .enabled $.Values.auth.clientCaSecret }}
{{- if eq (splitList ":" .address | last) (toString .certificatePort) }}
{{- fail "external.address and external.certificatePort name the same port. Give clients with certificates another one." }}
{{- end }}
{{- if and (eq .type "NodePort") (not (toString .certificatePort | contains "{id}")) }}
{{- fail "With NodePort, each broker needs its own port. Put {id} into external.certificatePort, as in 3210{id}" }}
{{- end }}
{{- end }}
{{- if and .enabled (not (contains "{id}" .address)) }}
{{- fail "external.address must contain {id}, because each broker needs its own address. Example: berlin-{id}.example.org:9094" }}
{{- end }}
{{- if and .enabled (not $.Values.tls.enabled) (not .allowPlaintext) }}
{{- fail "external.enabled without tls.enabled lets whoever reaches the external addresses read and change everything. Set tls.enabled and auth, or on a trusted network external.allowPlaintext." }}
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
{{- if and (or .tlsSecret .passwordSecret .hosts) (not (and .tlsSecret (or .passwordSecret .signIn) .hosts)) }}
{{- fail "To reach the console through a Service, set console.tlsSecret, console.hosts, and console.passwordSecret or console.signIn together." }}
{{- end }}
{{- if and .signIn (or .passwordSecret (not .clusters)) }}
{{- fail "console.signIn needs console.clusters, whose files use SCRAM, and no console.passwordSecret." }}
{{- end }}
{{- end }}

{{- range $name, $_ := pick .Values "tiering" "witness" }}
{{- if and (not .url) (or .endpoint .region .credentialsSecret .machineIdentity .caSecret .checksum .encryption .kmsKeyId .newTopics .rebuild) }}
{{- fail (printf "The values below %[1]s have no effect without %[1]s.url. Name the bucket, as in s3://BUCKET/PREFIX." $name) }}
{{- end }}
{{- if and .url (eq (empty .credentialsSecret) (not .machineIdentity)) }}
{{- fail (printf "The brokers need one way to authenticate at the object store. Set either %[1]s.credentialsSecret or %[1]s.machineIdentity." $name) }}
{{- end }}
{{- if and .kmsKeyId (not (hasPrefix "aws:kms" (.encryption | default ""))) }}
{{- fail (printf "%[1]s.kmsKeyId has no effect without KMS encryption. Set %[1]s.encryption to aws:kms." $name) }}
{{- end }}
{{- if and .caSecret (hasPrefix "http://" .endpoint) }}
{{- fail (printf "%[1]s.caSecret is set, but http:// uses no TLS. Write https:// in %[1]s.endpoint." $name) }}
{{- end }}
{{- end }}

{{- if and .Values.backup.enabled (not .Values.backup.claim) }}
{{- fail "backup.claim is missing. Create a PersistentVolumeClaim for the backups, and give its name." }}
{{- end }}

{{- if .Values.mirrors.file }}
{{- $mirrors := fromToml .Values.mirrors.file }}
{{- /* Helm reports a syntax error as the text under the key Error, so that is refused as no table. */}}
{{- range $name, $mirror := $mirrors | default (dict "" "") }}
{{- if not (and (kindIs "map" $mirror) (hasKey $mirror "source")) }}
{{- $cause := kindIs "string" $mirrors.Error | ternary (printf " (%v)" $mirrors.Error) "" }}
{{- fail (printf "mirrors.file must be TOML text with a table for each mirror, such as [dr] with source = \"paris\"%s. To read it from a file, use --set-file mirrors.file=mirrors.toml" $cause) }}
{{- end }}
{{- end }}
{{- end }}

{{- range $role := list "controller" "broker" }}
{{- $config := (get $.Values $role).config | default dict }}
{{- $minimum := get $config "min.insync.replicas" | int }}
{{- $factor := get $config "default.replication.factor" | default (include "kagami.replicationFactor" $) | int }}
{{- $replicas := min $factor $.Values.broker.replicas }}
{{- if gt $minimum $replicas }}
{{- fail (printf "%s.config sets min.insync.replicas=%d, which is more than the replicas of a new topic (%d). Lower it, or raise default.replication.factor there and broker.replicas." $role $minimum $replicas) }}
{{- end }}
{{- end }}

{{- $fixed := list "node.id" "broker.id" "broker.rack" "log.dir" "log.dirs" "metadata.log.dir" "mirror.salvage.dir"
  "listeners" "advertised.listeners" "metrics.listener" "quorum.listener" "controller.quorum.voters"
  "controlled.shutdown.wait.ms" "super.users" }}
{{- range $role := list "controller" "broker" }}
{{- range $key, $_ := (get $.Values $role).config }}
{{- if has $key $fixed }}
{{- fail (printf "%s.config sets %s, which the chart derives from its other values. Remove the key." $role $key) }}
{{- end }}
{{- if regexMatch "(password|sasl\\.jaas\\.config|keystore\\.key|secret\\.access\\.key)$" $key }}
{{- fail (printf "%s.config sets %s, which would be readable in a ConfigMap. Move the key to %s.configSecret." $role $key $role) }}
{{- end }}
{{- end }}
{{- end }}
