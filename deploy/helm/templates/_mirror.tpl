{{/*
The containers that keep folders equal to the keys under a prefix. deploy/mirror gives the reasons for their fields.
*/}}

{{/* Takes an entry of `mirror`. The name of its volume, and of the container that stays. */}}
{{- define "gossip-sidecar.mirrorName" -}}
gossip-mirror{{ with .name }}-{{ . }}{{ end }}
{{- end -}}

{{/* Two for each folder: the first holds the application back until the files are there, and the second keeps them up to date. */}}
{{- define "gossip-sidecar.mirrors" -}}
{{- range $mirror := (index .Values "gossip-sidecar").mirror }}
{{- $name := include "gossip-sidecar.mirrorName" $mirror }}
{{- $shared := include "gossip-sidecar.mirrorFields" (dict "chart" $ "mirror" $mirror) }}

{{- /* Kubernetes would expand $(NAME) in an argument. */}}
{{- $prefix := replace "$" "$$" $mirror.prefix | quote }}
- name: {{ $name }}-once
  args: [mirror, --once, --, {{ $prefix }}, /mirror]
  {{- $shared | nindent 2 }}
- name: {{ $name }}
  args: [mirror, {{ with $mirror.settle }}--settle={{ . }}, {{ end }}--, {{ $prefix }}, /mirror]
  restartPolicy: Always
  {{- $shared | nindent 2 }}
{{- end }}
{{- end -}}

{{/* Takes a dict of the chart's context and an entry of `mirror`. A mirror gets the way to the sidecar, and the weaker token. */}}
{{- define "gossip-sidecar.mirrorFields" -}}
{{- $values := index .chart.Values "gossip-sidecar" -}}
{{- $token := ternary "API_TOKEN_FILE" "API_READ_TOKEN_FILE" (empty $values.token.existingReadSecret) -}}
{{- $tokenVolume := ternary "gossip-token" "gossip-read-token" (empty $values.token.existingReadSecret) -}}
{{- $settings := merge (deepCopy $values.settings) (include "gossip-sidecar.settings" .chart | fromYaml) -}}
{{ include "gossip-sidecar.program" .chart }}
env:
  {{- if contains "$(MY_POD_IP)" ($settings.CLIENT_BIND | default "") }}
  - {name: MY_POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
  {{- end }}
  {{- range $name, $value := pick $settings "CLIENT_BIND" "CLIENT_PORT" "CLIENT_SOCKET" $token }}
  - {name: {{ $name }}, value: {{ quote $value }}}
  {{- end }}
volumeMounts:
  - {name: {{ include "gossip-sidecar.mirrorName" .mirror }}, mountPath: /mirror}
  {{- range include "gossip-sidecar.mounts" .chart | fromYamlArray }}
  {{- if has .name (list "gossip-socket" $tokenVolume) }}
  - {{ toJson . }}
  {{- end }}
  {{- end }}
{{ include "gossip-sidecar.resources" (dict "cpu" $values.cpu "memory" (.mirror.memory | default "32Mi")) }}
{{- end -}}
