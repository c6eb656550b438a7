{{/*
The containers that keep folders equal to the keys under a prefix. deploy/mirror gives the reasons for their fields.
*/}}

{{/* Takes an entry of `mirror`. The name of its volume, and of the container that stays. */}}
{{- define "gossip-sidecar.mirrorName" -}}
gossip-mirror{{ with .name }}-{{ . }}{{ end }}
{{- end -}}

{{/* Two for each folder: the first holds the application back until the files are there, and the second keeps them up to date. */}}
{{- define "gossip-sidecar.mirrors" -}}
{{- $values := index .Values "gossip-sidecar" }}
{{- range $mirror := $values.mirror }}
{{- $name := include "gossip-sidecar.mirrorName" $mirror }}
{{- $shared := include "gossip-sidecar.mirrorFields" (dict "chart" $ "mirror" $mirror) }}

{{- /* Kubernetes would expand $(NAME) in an argument. */}}
{{- $prefix := replace "$" "$$" $mirror.prefix | quote }}
{{- $layout := ternary "--plain-files, " "" (not (empty $mirror.plainFiles)) }}
{{- with $mirror.fileMode }}{{ $layout = printf "%s--file-mode=%s, " $layout . }}{{ end }}
{{- $reload := "" }}
{{- range $field, $value := $mirror.reload }}
{{- $reload = printf "%s%s, " $reload (printf "--reload-%s=%s" $field $value | replace "$" "$$" | quote) }}
{{- end }}
- name: {{ $name }}-once
  args: [mirror, --once, {{ $layout }}--, {{ $prefix }}, /mirror]
  {{- $shared | nindent 2 }}
- name: {{ $name }}
  args: [mirror, {{ with $mirror.settle }}--settle={{ . }}, {{ end }}{{ $layout }}{{ $reload }}--, {{ $prefix }}, /mirror]
  restartPolicy: Always
  {{- $shared | nindent 2 }}
{{- if and ($mirror.reload | default dict).process (not $values.isSharingAsked) (not $values.copyTo) }}
{{- $line := "shareProcessNamespace: {{ include \"gossip-sidecar.sharesProcesses\" . }}" }}
{{- fail (printf "gossip-sidecar.mirror: reload.process needs this line in the pod's spec, above initContainers: %s" $line) }}
{{- end }}
{{- end }}
{{- end -}}

{{/* For the pod's shareProcessNamespace: true only if a mirror has to signal a process. */}}
{{- define "gossip-sidecar.sharesProcesses" -}}
{{- $values := index .Values "gossip-sidecar" -}}
{{- $isNeeded := false -}}
{{- if include "gossip-sidecar.isOn" . -}}
{{- /* Tells the containers' template, which comes later in the same file. */ -}}
{{- $_ := set $values "isSharingAsked" true -}}
{{- range $values.mirror -}}
{{- if (.reload | default dict).process }}{{ $isNeeded = true }}{{ end -}}
{{- end -}}
{{- end -}}
{{- $isNeeded -}}
{{- end -}}

{{/* Takes MAX_VALUE_BYTES. A value passes through the mirror as JSON, as bytes and as a file that is not written out yet. */}}
{{- define "gossip-sidecar.mirrorMemory" -}}
{{- $bytes := include "gossip-sidecar.bytes" (list "settings.MAX_VALUE_BYTES" .) -}}
{{- $mebibytes := div (add $bytes 1048575) 1048576 -}}
{{- add 26 (mul 6 $mebibytes) }}Mi
{{- end -}}

{{/* Takes a dict of the chart's context and an entry of `mirror`. A mirror gets the way to the sidecar, and the weaker token. */}}
{{- define "gossip-sidecar.mirrorFields" -}}
{{- $values := index .chart.Values "gossip-sidecar" -}}
{{- $token := ternary "API_TOKEN_FILE" "API_READ_TOKEN_FILE" (empty $values.token.existingReadSecret) -}}
{{- $tokenVolume := ternary "gossip-token" "gossip-read-token" (empty $values.token.existingReadSecret) -}}
{{- $settings := merge (deepCopy $values.settings) (include "gossip-sidecar.settings" .chart | fromYaml) -}}
{{- $program := include "gossip-sidecar.program" .chart -}}
{{- if hasKey .mirror "runAsUser" -}}
{{- $user := dict "runAsUser" (int64 .mirror.runAsUser) "runAsNonRoot" (ne (int64 .mirror.runAsUser) 0) -}}
{{- $program = mergeOverwrite (fromYaml $program) (dict "securityContext" $user) | toYaml -}}
{{- end -}}
{{- $memory := .mirror.memory | default (include "gossip-sidecar.mirrorMemory" ($settings.MAX_VALUE_BYTES | default "1MiB")) -}}
{{ $program }}
env:
  {{- if contains "$(MY_POD_IP)" ($settings.CLIENT_BIND | default "") }}
  - {name: MY_POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
  {{- end }}
  {{- range $name, $value := pick $settings "CLIENT_BIND" "CLIENT_PORT" "CLIENT_SOCKET" "GOSSIP_LOG_FORMAT" $token }}
  - {name: {{ $name }}, value: {{ quote $value }}}
  {{- end }}
volumeMounts:
  - {name: {{ include "gossip-sidecar.mirrorName" .mirror }}, mountPath: /mirror}
  {{- range include "gossip-sidecar.mounts" .chart | fromYamlArray }}
  {{- if has .name (list "gossip-socket" $tokenVolume) }}
  - {{ toJson . }}
  {{- end }}
  {{- end }}
{{ include "gossip-sidecar.resources" (dict "cpu" $values.cpu "memory" $memory) }}
{{- end -}}
