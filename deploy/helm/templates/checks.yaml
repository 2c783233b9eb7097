{{- /* Rejects an upgrade that would delete cluster members, keep them from starting, or fail halfway.
`lookup` finds nothing in `helm template`. */}}
{{- $published := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-members" .Release.Name) }}
{{- $listed := dig "data" "members" "" $published | splitList " " }}
{{- $pods := include "kindred.pods" . | fromJsonArray }}
{{- $hasFormed := first $listed }}
{{- $lost := list }}
{{- $keepsMember := false }}
{{- $readyConfigs := list }}
{{- range $pod := (lookup "v1" "Pod" .Release.Namespace "").items }}
{{- $labels := $pod.metadata.labels | default dict }}
{{- if and (eq (get $labels "app.kubernetes.io/name") "kindred") (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) }}
{{- /* Only members become ready, so readiness identifies them even before the controller has listed them. */}}
{{- $isMember := has $pod.metadata.name $listed }}
{{- range $pod.status.conditions }}
{{- if and (eq .type "Ready") (eq .status "True") }}
{{- $isMember = true }}
{{- $readyConfigs = append $readyConfigs (dig "annotations" "kindred/config" "" $pod.metadata) }}
{{- end }}
{{- end }}
{{- $hasFormed = or $hasFormed $isMember }}
{{- $keepsMember = or $keepsMember (and $isMember (has $pod.metadata.name $pods)) }}
{{- if and $isMember (not (has $pod.metadata.name $pods)) }}
{{- $lost = append $lost $pod.metadata.name }}
{{- end }}
{{- end }}
{{- end }}
{{- if and $lost (not $keepsMember) }}
{{- fail "these values would delete the pods of all cluster members. Keep the previous value of zones (--reuse-values does). To use other zones, copy the data to a second release, as in 'Change the number of shards' in docs/operating/kubernetes.md" }}
{{- end }}
{{- with $lost }}
{{- fail (printf "these values would delete the pods of cluster members: %s. Keep the previous values of nodes, addedNodes and zones (--reuse-values does), or first remove the members with: kindred cluster plan --remove %s" (join ", " .) (join " --remove " .)) }}
{{- end }}
{{- if $hasFormed }}
{{- $deployed := dig "data" "kindred.yaml" "" (lookup "v1" "ConfigMap" .Release.Namespace .Release.Name) | fromYaml }}
{{- /* A change that skipped this check stalls the rollout. Returning to the configuration of the pods that still run undoes it. */}}
{{- if and $deployed.members (not (has (include "kindred.config" . | sha256sum) $readyConfigs)) }}
{{- $shards := (first $deployed.members).shards | default 1 | int }}
{{- if ne $shards (include "kindred.shards" . | default 1 | int) }}
{{- fail (printf "shards can't change after the cluster has formed, because the pods couldn't use their data. Keep shards=%d. To use another number, install a second release and restore a backup into it. See 'Change the number of shards' in docs/operating/kubernetes.md" $shards) }}
{{- end }}
{{- /* The StatefulSets can't tell which nodes the cluster began with, because they are missing while the volumes are enlarged. */}}
{{- $zoneOf := dict }}
{{- range $deployed.members }}
{{- $_ := set $zoneOf .id (.zone | default "") }}
{{- end }}
{{- range (include "kindred.config" . | fromYaml).members }}
{{- if not (hasKey $zoneOf .id) }}
{{- fail "nodes can't increase and zones can't change after the cluster has formed. Keep the previous values, and increase addedNodes instead" }}
{{- else if ne (get $zoneOf .id) (.zone | default "") }}
{{- fail (printf "zones can't change after the cluster has formed. Keep the zone %q of %s" (get $zoneOf .id) .id) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Kubernetes would reject these changes too, but only after Helm has replaced the configuration and the controller. */}}
{{- $reinstall := "If the release has no data yet, uninstall it, delete its volume claims, and install it again" }}
{{- $move := printf "To move the data to other volumes, copy it to a second release, as in 'Change the number of shards' in docs/operating/kubernetes.md. %s" $reinstall }}
{{- range $set := include "kindred.sets" . | fromJsonArray }}
{{- with (lookup "apps/v1" "StatefulSet" $.Release.Namespace $set.name).spec }}
{{- if not (deepEqual .selector.matchLabels (include "kindred.setSelector" (list $ $set) | fromYaml)) }}
{{- fail (printf "these values would change the selector of the StatefulSet %s, which Kubernetes forbids. Keep the previous value of zones. %s" $set.name $reinstall) }}
{{- end }}
{{- $claim := (first .volumeClaimTemplates).spec }}
{{- $class := $claim.storageClassName | default "" }}
{{- if ne $class ($.Values.storage.storageClass | default "") }}
{{- fail (printf "storage.storageClass can't change. Keep storage.storageClass=%q. %s" $class $move) }}
{{- end }}
{{- $size := $claim.resources.requests.storage }}
{{- $growth := subf (include "kindred.quantity" $.Values.storage.size) (include "kindred.quantity" $size) }}
{{- if gt $growth 0.0 }}
{{- fail (printf "an upgrade alone can't enlarge the volumes. Keep storage.size=%s, or follow 'Enlarge the volumes' in docs/operating/kubernetes.md" $size) }}
{{- else if lt $growth 0.0 }}
{{- fail (printf "volumes can't shrink. Keep storage.size=%s. %s" $size $move) }}
{{- end }}
{{- end }}
{{- end }}
