{{/*
For a subchart that cannot be edited, and so cannot call our includes. Helm lets no template hand it anything, so the user copies
what the includes give into its values. `copyTo` says where.
*/}}

{{/* Fails, with the text to copy, if a copy is missing or out of date. */}}
{{- define "gossip-sidecar.checkCopies" -}}
{{- $copyTo := (index .Values "gossip-sidecar").copyTo | default dict -}}
{{- $corrections := dict -}}

{{- /* The container's template checks that the annotations came first. */ -}}
{{- range $part := list "annotations" "labels" "container" "volumes" -}}
{{- if hasKey $copyTo $part -}}
{{- $path := get $copyTo $part | splitList "." -}}
{{- $text := include (printf "gossip-sidecar.%s" $part) $ -}}

{{- $found := $.Values -}}
{{- range $path -}}
{{- $found = index ($found | default dict) . -}}
{{- end -}}

{{- /* The subchart's own entries are not compared. */ -}}
{{- $wanted := "" -}}
{{- $copy := list -}}
{{- if has $part (list "annotations" "labels") -}}
{{- $wanted = fromYaml $text -}}
{{- $copy = dict -}}
{{- range $key := keys $wanted -}}
{{- $_ := get ($found | default dict) $key | set $copy $key -}}
{{- end -}}
{{- else -}}
{{- $wanted = fromYamlArray $text | default list -}}
{{- range ternary (toString $found | fromYamlArray) $found (kindIs "string" $found) -}}
{{- if and (kindIs "map" .) (hasPrefix "gossip-" (toString .name)) -}}
{{- $copy = append $copy . -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- if ne (toJson $copy) (toJson $wanted) -}}
{{- range reverse $path -}}
{{- $wanted = dict . $wanted -}}
{{- end -}}
{{- $corrections = merge $corrections $wanted -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- if $corrections -}}
{{- fail (printf "gossip-sidecar.copyTo: put this into your values, in place of any earlier copy:\n\n%s" (toYaml $corrections)) -}}
{{- end -}}
{{- end -}}
