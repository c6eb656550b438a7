{{/*
The objects beside the workload. The files in deploy/internal, deploy/budget and deploy/allow-peers give the reasons for their fields.
*/}}

{{/* All of them, for a template file of its own. */}}
{{- define "gossip-sidecar.objects" -}}
{{- include "gossip-sidecar.checkCopies" . -}}
{{- if include "gossip-sidecar.isOn" . -}}
{{- include "gossip-sidecar.keepContext" . -}}
{{- $values := index .Values "gossip-sidecar" -}}
{{ include "gossip-sidecar.service" . }}
{{- if $values.readyService.enabled }}
---
{{ include "gossip-sidecar.readyService" . }}
{{- end }}
{{- if $values.podDisruptionBudget.enabled }}
{{- include "gossip-sidecar.refuseSecondBudget" . }}
---
{{ include "gossip-sidecar.budget" . }}
{{- end }}
{{- if include "gossip-sidecar.hasPolicy" . }}
---
{{ include "gossip-sidecar.policy" . }}
{{- end }}
{{- if $values.snapshots.claim.create }}
---
{{ include "gossip-sidecar.claim" . }}
{{- end }}
{{- if $values.monitoring.podMonitor }}
---
{{ include "gossip-sidecar.podMonitor" . }}
{{- end }}
{{- if $values.helmTest.enabled }}
---
{{ include "gossip-sidecar.test" . }}
{{- end }}
{{- end -}}
{{- end -}}

{{/* A line for the metadata, if the pods are not in the release's namespace. Sidecars look for the Services in their own. */}}
{{- define "gossip-sidecar.namespace" -}}
{{- with (index .Values "gossip-sidecar").namespaceOverride | default .Values.namespaceOverride -}}
namespace: {{ quote . }}
{{- end -}}
{{- end -}}

{{- define "gossip-sidecar.metadata" -}}
name: {{ include "gossip-sidecar.name" . }}
{{- with include "gossip-sidecar.namespace" . }}{{ nindent 0 . }}{{ end }}
labels:
  {{- include "gossip-sidecar.labels" . | nindent 2 }}
{{- end -}}

{{- define "gossip-sidecar.service" -}}
{{- $port := (index .Values "gossip-sidecar").ports.peer -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "gossip-sidecar.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "gossip-sidecar.labels" . | nindent 4 }}
  ports:
    - {name: gossip, protocol: TCP, port: {{ $port }}, targetPort: {{ $port }}, appProtocol: tcp}
{{- end -}}

{{- define "gossip-sidecar.readyService" -}}
{{- $port := (index .Values "gossip-sidecar").ports.peer -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "gossip-sidecar.readyName" . }}
  {{- with include "gossip-sidecar.namespace" . }}{{ nindent 2 . }}{{ end }}
  labels:
    gossip-sidecar/ready-of: {{ include "gossip-sidecar.group" . | quote }}
spec:
  clusterIP: None
  selector:
    {{- include "gossip-sidecar.labels" . | nindent 4 }}
  ports:
    - {name: gossip, protocol: TCP, port: {{ $port }}, targetPort: {{ $port }}, appProtocol: tcp}
{{- end -}}

{{/* No template can see what another renders, so this goes by the values with which charts usually turn on a budget. */}}
{{- define "gossip-sidecar.refuseSecondBudget" -}}
{{- if eq (toString (index .Values "gossip-sidecar").podDisruptionBudget.enabled) "auto" -}}
{{- range $name, $budget := pick .Values "podDisruptionBudget" "pdb" -}}
{{- $isOn := $budget -}}
{{- if kindIs "map" $budget -}}
{{- $isOn = dig "enabled" (dig "create" $budget $budget) $budget -}}
{{- end -}}

{{- if $isOn -}}
{{- $seen := printf "the value %s gives your chart a PodDisruptionBudget, and two on one pod block every eviction" $name -}}
{{- $cure := "Set gossip-sidecar.podDisruptionBudget.enabled to false if yours covers the group's pods, and otherwise to true" -}}
{{- fail (printf "%s. %s" $seen $cure) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* It leaves out the pods of Jobs and DaemonSets, since one of those would block every eviction. */}}
{{- define "gossip-sidecar.budget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "gossip-sidecar.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "gossip-sidecar.labels" . | nindent 6 }}
    matchExpressions:
      - {key: batch.kubernetes.io/job-name, operator: DoesNotExist}
      - {key: pod-template-generation, operator: DoesNotExist}
{{- end -}}

{{/* Empty if the group gets no NetworkPolicy. */}}
{{- define "gossip-sidecar.hasPolicy" -}}
{{- $values := index .Values "gossip-sidecar" -}}
{{- $isWanted := $values.networkPolicy.enabled -}}
{{- if eq (toString $isWanted) "auto" -}}
{{- $isWanted = not (and $values.encryption.enabled (eq $values.encryption.mode "require")) -}}
{{- end -}}
{{- if or $isWanted $values.allowPeers }}true{{ end -}}
{{- end -}}

{{- define "gossip-sidecar.policy" -}}
{{- $values := index .Values "gossip-sidecar" -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "gossip-sidecar.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "gossip-sidecar.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "gossip-sidecar.labels" . | nindent 14 }}
        - podSelector:
            matchLabels:
              gossip-sidecar/guest-of: {{ include "gossip-sidecar.group" . | quote }}
      ports:
        - {protocol: TCP, port: {{ $values.ports.peer }}}
    {{- if $values.allowPeers }}
        - {protocol: TCP, port: {{ $values.ports.health }}}
    {{- else }}
    - ports:
        {{- range concat (list 80 443 3000 5000 8000 8080 8443 9090 9464 $values.ports.health) ($values.networkPolicy.extraPorts | default list) }}
        {{- if ne (int .) (int $values.ports.peer) }}
        - {protocol: TCP, port: {{ . }}}
        {{- end }}
        {{- end }}
        - {protocol: TCP, port: 1, endPort: {{ sub $values.ports.peer 1 }}}
        - {protocol: TCP, port: {{ add $values.ports.peer 1 }}, endPort: 65535}
        - {protocol: UDP, port: 1, endPort: 65535}
        - {protocol: SCTP, port: 1, endPort: 65535}
    {{- end }}
{{- end -}}

{{- define "gossip-sidecar.claim" -}}
{{- $claim := (index .Values "gossip-sidecar").snapshots.claim -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "gossip-sidecar.metadata" . | nindent 2 }}
  annotations:
    # Neither a roll-back, nor `helm uninstall`, nor pruning by Argo CD or Flux may delete the map.
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  accessModes: [{{ $claim.accessMode }}]
  {{- with $claim.storageClassName }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests:
      storage: {{ $claim.size }}
{{- end -}}

{{- define "gossip-sidecar.podMonitor" -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "gossip-sidecar.metadata" . | nindent 2 }}
    {{- with (index .Values "gossip-sidecar").monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "gossip-sidecar.labels" . | nindent 6 }}
  podTargetLabels: [gossip-sidecar/group]
  podMetricsEndpoints:
    - port: health
      interval: 15s
      relabelings:
        - {action: keep, sourceLabels: [__meta_kubernetes_pod_container_name], regex: gossip-sidecar}
{{- end -}}

{{/* Repeats those fields of the container's securityContext that a pod has too, since scanners such as trivy look for them there. */}}
{{- define "gossip-sidecar.testSecurityContext" -}}
{{- $ofContainer := (include "gossip-sidecar.program" . | fromYaml).securityContext | default dict -}}
{{- pick $ofContainer "runAsNonRoot" "runAsUser" "runAsGroup" "seccompProfile" | toYaml -}}
{{- end -}}

{{/* `helm test` asks every pod of the group for its problems. This pod lacks the group's label, so it is no member. */}}
{{- define "gossip-sidecar.test" -}}
{{- $values := index .Values "gossip-sidecar" -}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "gossip-sidecar.name" . }}-check
  {{- with include "gossip-sidecar.namespace" . }}{{ nindent 2 . }}{{ end }}
  # A proxy would never end, and neither would the test.
  labels:
    sidecar.istio.io/inject: "false"
    {{- if $values.allowPeers }}
    gossip-sidecar/guest-of: {{ include "gossip-sidecar.group" . | quote }}
    {{- end }}
  annotations:
    linkerd.io/inject: disabled
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  {{- /* Just after an install, DNS may not know the Service yet. So a check that fails is repeated until this deadline. */}}
  {{- $spec := dict "restartPolicy" "OnFailure" "activeDeadlineSeconds" 100 "automountServiceAccountToken" false }}
  {{- with .Values.imagePullSecrets }}
  {{- $_ := set $spec "imagePullSecrets" . }}
  {{- end }}
  {{- $ownFields := $values.helmTest.podSpec | default dict | deepCopy }}
  {{- if not (hasKey $ownFields "securityContext") }}
  {{- $_ := include "gossip-sidecar.testSecurityContext" . | fromYaml | set $spec "securityContext" }}
  {{- end }}
  {{- mergeOverwrite $spec $ownFields | toYaml | nindent 2 }}
  containers:
    - name: check
      {{- include "gossip-sidecar.program" . | nindent 6 }}
      args: [check, --service, "{{ include "gossip-sidecar.dnsName" . }}:{{ $values.ports.health }}"]
      env:
        - {name: MY_POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
      resources:
        requests: {cpu: 100m, memory: 16Mi}
        limits: {cpu: 100m, memory: 16Mi}
{{- end -}}
