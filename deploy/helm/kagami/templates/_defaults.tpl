{{/* Helm drops a key whose value is empty, and --reuse-values lacks the keys of a newer chart. This gives them their
     defaults. Each file calls it first, because Helm promises no order of the files. */}}
{{- define "kagami.defaults" -}}
{{- $defaults := .Files.Get "files/defaults.yaml" | required "the chart lacks files/defaults.yaml" | fromYaml -}}
{{- include "kagami.fill" (list .Values $defaults) -}}
{{- end }}

{{/* In `resources` and `labels`, an empty value is the only way to remove a default. */}}
{{- define "kagami.fill" -}}
{{- $values := index . 0 -}}
{{- range $key, $default := index . 1 -}}
{{- if has $key (list "resources" "labels") -}}
{{- else if kindIs "invalid" (index $values $key) -}}
{{- $_ := set $values $key $default -}}
{{- else if kindIs "map" $default -}}
{{- include "kagami.fill" (list (get $values $key) $default) -}}
{{- end -}}
{{- end -}}
{{- end }}
