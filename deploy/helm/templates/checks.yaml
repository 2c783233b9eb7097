{{- /* Rejects an upgrade that would delete cluster members or keep them from starting.
`lookup` finds nothing in `helm template` or before the cluster has formed. */}}
{{- $published := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-members" .Release.Name) }}
{{- $listed := dig "data" "members" "" $published | splitList " " }}
{{- $pods := include "kindred.pods" . | fromJsonArray }}
{{- $hasFormed := first $listed }}
{{- $lost := list }}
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
{{- if and $isMember (not (has $pod.metadata.name $pods)) }}
{{- $lost = append $lost $pod.metadata.name }}
{{- end }}
{{- end }}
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
{{- end }}
{{- range $set := include "kindred.sets" . | fromJsonArray }}
{{- $running := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" $.Release.Namespace $set.name) }}
{{- if and (not $set.joins) $running (gt (len $set.pods) (int $running)) }}
{{- fail "nodes can't increase after the cluster has formed. Keep the previous value, and increase addedNodes instead" }}
{{- end }}
{{- end }}
{{- end }}
