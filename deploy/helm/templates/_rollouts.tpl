{{/*
Refuses a workload whose every rollout loses the map, by the rules of deploy/check-rollouts.

An include cannot see the text around it. So it renders the file that has called it once more, on a copy of the context, and reads the
result. No template can catch an error. So where the context may not be the file's own, nothing is rendered, and the file passes.

What it cannot know:
  - the values before the file has changed them, unless gossip-sidecar.objects was rendered earlier;
  - the files that Helm renders later, which are those earlier in the alphabet;
  - whether there is an autoscaler. A minReplicas above 1, in the values or in the file, counts as one.

The notes are kept in the context that Helm has made for this chart, since a note among the values would change their checksum.
*/}}

{{- define "gossip-sidecar.checkRollouts" -}}
{{- $claim := (index .Values "gossip-sidecar").snapshots.claim -}}
{{- if and (include "gossip-sidecar.mayTakeNotes" .) (not $claim.create) (not $claim.existing) -}}
{{- $notes := index .Subcharts "gossip-sidecar" -}}

{{- /* Some charts make up a name, which `tpl` once needed. */ -}}
{{- $file := include "gossip-sidecar.field" (list .Template "Name") -}}
{{- $isFile := contains "/templates/" $file -}}

{{- /* Once a file, however many workloads it has. */ -}}
{{- if and $isFile (ne (get $notes "checkedFile") $file) -}}
{{- $_ := set $notes "checkedFile" $file -}}

{{- $copy := dict -}}
{{- with $notes.earlierContext -}}
{{- include "gossip-sidecar.copyContext" (list . $copy) -}}
{{- else -}}
{{- include "gossip-sidecar.copyOwnContext" (list . $copy) -}}
{{- end -}}

{{- if $copy -}}
{{- $_ = set $copy "Template" (deepCopy .Template) -}}
{{- $refusal := include "gossip-sidecar.judgeFile" (list $copy $notes) -}}

{{- /* Without an earlier context, the file has made its changes to the values twice. A verdict that depends on them does not repeat. */ -}}
{{- if and $refusal (not $notes.earlierContext) -}}
{{- $isRepeated := eq $refusal (include "gossip-sidecar.judgeFile" (list $copy $notes)) -}}
{{- $refusal = ternary $refusal "" $isRepeated -}}
{{- end -}}

{{- with $refusal }}{{ trim . | fail }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* For gossip-sidecar.objects. Helm renders gossip.yaml before deployment.yaml, which has then not changed any value yet. */}}
{{- define "gossip-sidecar.keepContext" -}}
{{- if include "gossip-sidecar.mayTakeNotes" . -}}
{{- $notes := unset (index .Subcharts "gossip-sidecar") "earlierContext" -}}
{{- $copy := dict -}}
{{- include "gossip-sidecar.copyOwnContext" (list . $copy) -}}
{{- $_ := set $notes "earlierContext" $copy -}}
{{- end -}}
{{- end -}}

{{/* Empty during our own rendering, and in a deep copy, which would forget the notes. Helm gives all charts the same map as Release. */}}
{{- define "gossip-sidecar.mayTakeNotes" -}}
{{- $notes := index .Subcharts "gossip-sidecar" -}}
{{- if and (include "gossip-sidecar.isSameMap" (list .Release $notes.Release)) (not $notes.isRenderingAgain) }}true{{ end -}}
{{- end -}}

{{/* Takes a list of two. Empty unless they are one map, whatever it holds. */}}
{{- define "gossip-sidecar.isSameMap" -}}
{{- if and (kindIs "map" (first .)) (kindIs "map" (last .)) -}}
{{- if eq (printf "%p" (first .)) (printf "%p" (last .)) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/*
Takes a list of a context and an empty dict. Fills the dict only if the context has all that Helm has given to the file. Helm's own maps
have a type that the results of `dict` and `merge` lack.
*/}}
{{- define "gossip-sidecar.copyOwnContext" -}}
{{- $context := first . -}}
{{- $ourValues := (index $context.Subcharts "gossip-sidecar").Values -}}
{{- $helmsType := typeOf $ourValues -}}

{{- $fromHelm := pick $context "Capabilities" "Chart" "Files" "Release" "Subcharts" "Template" "Values" -}}
{{- $isComplete := eq (len $fromHelm) 7 -}}
{{- $isOriginal := include "gossip-sidecar.isSameMap" (list $ourValues (index $context.Values "gossip-sidecar")) -}}

{{- if and $isComplete $isOriginal (typeIs $helmsType $context.Values) -}}
{{- /* The further keys of a dict were meant for one include, and not for the file. */ -}}
{{- include "gossip-sidecar.copyContext" (list (ternary $context $fromHelm (typeIs $helmsType $context)) (last .)) -}}
{{- end -}}
{{- end -}}

{{/* Takes a list of a context and an empty dict. Fills the dict with a copy that a template may change, if there can be one. */}}
{{- define "gossip-sidecar.copyContext" -}}
{{- $context := first . -}}

{{- /* No template can change the first two, and the files are slow to copy. */ -}}
{{- $changeable := omit $context "Capabilities" "Files" "Subcharts" "earlierContext" -}}

{{- /* A map that contains itself, as after `set .Values.web "root" $`, would crash deepCopy. */ -}}
{{- $maxDepth := 40 -}}
{{- if not (include "gossip-sidecar.isDeeperThan" (list $changeable $maxDepth)) -}}
{{- $copy := deepCopy $changeable -}}

{{- /* deepCopy empties some objects, such as the result of `semver`. */ -}}
{{- $isComplete := eq (toJson $copy) (toJson $changeable) -}}

{{- $subcharts := dict -}}
{{- range $name, $subchart := $context.Subcharts -}}
{{- $subcopy := dict -}}
{{- include "gossip-sidecar.copyContext" (list $subchart $subcopy) -}}
{{- $isComplete = and $isComplete $subcopy -}}
{{- $_ := set $subcharts $name $subcopy -}}

{{- /* A subchart's values are a part of its parent's, so a change shows in both. `merge` gives the same map as a plain one. */ -}}
{{- if and $subcopy (include "gossip-sidecar.isSameMap" (list $subchart.Values (get $context.Values $name))) -}}
{{- $_ = set $copy.Values $name (merge $subcopy.Values) -}}
{{- end -}}
{{- end -}}

{{- if $isComplete -}}
{{- $_ := set $copy "Capabilities" $context.Capabilities -}}
{{- $_ = set $copy "Files" $context.Files -}}
{{- $_ = set $copy "Subcharts" $subcharts -}}
{{- range $key, $value := $copy }}{{ $_ = set (last $) $key $value }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Takes a list of a map or list, and a number of levels. It stops at the first path that has more. */}}
{{- define "gossip-sidecar.isDeeperThan" -}}
{{- $isDeeper := eq (int (last .)) 0 -}}
{{- range $item := first . -}}
{{- if and (not $isDeeper) (or (kindIs "map" $item) (kindIs "slice" $item)) (not (typeIs "[]uint8" $item)) -}}
{{- $isDeeper = include "gossip-sidecar.isDeeperThan" (list $item (sub (last $) 1)) -}}
{{- end -}}
{{- end -}}
{{- if $isDeeper }}true{{ end -}}
{{- end -}}

{{/* Takes a list of the copied context and the notes. Renders the file, and gives the message that refuses it, if there is one. */}}
{{- define "gossip-sidecar.judgeFile" -}}
{{- $copy := first . -}}
{{- $notes := last . -}}

{{- /* An autoscaler usually has a file of its own, but its minimum is among the values. */ -}}
{{- $valuesAsText := toJson $copy.Values -}}

{{- $_ := set (index $copy.Subcharts "gossip-sidecar") "isRenderingAgain" true -}}

{{- /* Table gives a map the type of Helm's own context, whose methods the file may call. */ -}}
{{- $holder := deepCopy $notes.Values -}}
{{- $_ = set $holder "context" $copy -}}

{{- /* Helm removes these words only from a finished file. */ -}}
{{- $text := include $copy.Template.Name ($holder.Table "context") | replace "<no value>" "" -}}
{{- $mayBeScaledUp := print $valuesAsText $text | regexMatch `(?i)\bmin(_?replica\w*)?"?: *"?([2-9]|[1-9][0-9])` -}}

{{- $objects := list -}}
{{- range regexSplit "(?m)^---" $text -1 -}}
{{- if contains "gossip-sidecar/group" . -}}
{{- $document := fromYaml . -}}
{{- $objects = concat $objects (ternary $document.items (list $document) (kindIs "slice" $document.items)) -}}
{{- end -}}
{{- end -}}

{{- /* A chart has no main workload. So one that keeps the map does so for its whole group, also in files that Helm renders later. */ -}}
{{- $losses := dict -}}
{{- range $objects -}}
{{- $group := include "gossip-sidecar.field" (list . "spec.template.metadata.labels.gossip-sidecar/group") -}}
{{- $kind := include "gossip-sidecar.field" (list . "kind") -}}
{{- $role := include "gossip-sidecar.field" (list . "metadata.labels.gossip-sidecar/role") -}}

{{- if and $group (ne $kind "Job") (ne $role "member") -}}
{{- $cause := include "gossip-sidecar.causeOfLoss" (list . $mayBeScaledUp) -}}
{{- if $cause -}}
{{- $name := include "gossip-sidecar.field" (list . "metadata.name") -}}
{{- $_ = printf "The %s %s has %s" $kind $name $cause | set $losses $group -}}
{{- else if ne (include "gossip-sidecar.field" (list . "spec.replicas")) "0" -}}
{{- $_ = set $notes (print "keeps " $group) true -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- range $group, $loss := $losses -}}
{{- if not (hasKey $notes (print "keeps " $group)) -}}
{{- $loss }}, so every rollout loses the map. Keep a pod running, or set gossip-sidecar.snapshots to {{ "" -}}
{enabled: true, claim: {create: true}} and give the pod an fsGroup; for several pods, add accessMode: ReadWriteMany to {{ "" -}}
that claim. If another workload or an autoscaler keeps a pod running, or to accept the loss, add {{ "" -}}
gossip-sidecar/rollouts: unchecked to the labels of this workload.{{ "\n" }}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Takes a list of a workload and whether an autoscaler may keep several pods. Empty unless it is known to stop all pods first. */}}
{{- define "gossip-sidecar.causeOfLoss" -}}
{{- $workload := first . -}}
{{- $it := dict -}}
{{- range $name, $path := dict
  "kind" "kind"
  "label" "metadata.labels.gossip-sidecar/rollouts"
  "replicas" "spec.replicas"
  "strategy" "spec.strategy.type"
  "updateStrategy" "spec.updateStrategy.type"
  "unavailable" "spec.updateStrategy.rollingUpdate.maxUnavailable"
  "partition" "spec.updateStrategy.rollingUpdate.partition"
  "claim" "spec.template.spec.volumes.gossip-snapshot.persistentVolumeClaim.claimName"
-}}
{{- $_ := include "gossip-sidecar.field" (list $workload $path) | set $it $name -}}
{{- end -}}

{{- $isStateful := eq $it.kind "StatefulSet" -}}
{{- $replicas := $it.replicas | default (ternary "" "1" (last .)) | atoi -}}
{{- $stopsFirst := has $it.kind (list "StatefulSet" "DaemonSet") -}}
{{- $rollsAllPods := and (ne $it.replicas "0") (ne $it.updateStrategy "OnDelete") (eq (atoi $it.partition) 0) -}}
{{- $coversReplicas := and $isStateful (gt $replicas 0) (ge (atoi $it.unavailable) $replicas) -}}
{{- $maxNodes := 5000 -}}
{{- $coversAnySize := or (eq $it.unavailable "100%") (ge (atoi $it.unavailable) $maxNodes) -}}

{{- if or $it.claim (eq $it.label "unchecked") -}}
{{- else if or (eq $it.strategy "Recreate") (and $isStateful (eq $it.updateStrategy "Recreate")) -}}
the strategy Recreate
{{- else if and $isStateful (eq $replicas 1) -}}
one replica
{{- else if and $stopsFirst $rollsAllPods (or $coversAnySize $coversReplicas) -}}
a maxUnavailable of {{ $it.unavailable }}, which covers all its pods
{{- end -}}
{{- end -}}

{{/* Takes a list of an object and a path, in which a name picks an item of a list. Unlike `dig`, it takes any shape for missing. */}}
{{- define "gossip-sidecar.field" -}}
{{- $found := first . -}}
{{- range $key := splitList "." (last .) -}}
{{- $parent := $found -}}
{{- $found = "" -}}

{{- if kindIs "map" $parent -}}
{{- $found = get $parent $key -}}
{{- else if kindIs "slice" $parent -}}
{{- range $item := $parent -}}
{{- if kindIs "map" $item }}{{ if eq (toString $item.name) $key }}{{ $found = $item }}{{ end }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- /* Helm would print a large number with an exponent. */ -}}
{{- if kindIs "float64" $found }}{{ int64 $found }}{{ else if not (kindIs "invalid" $found) }}{{ $found }}{{ end -}}
{{- end -}}
