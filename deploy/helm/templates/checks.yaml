{{- /* Rejects an upgrade that would take members away. `lookup` finds nothing in `helm template` or before the cluster has formed. */}}
{{- $published := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-members" .Release.Name) }}
{{- $members := dig "data" "members" "" $published | splitList " " }}
{{- $pods := include "kindred.pods" . | fromJsonArray }}
{{- $lost := list }}
{{- range $member := $members }}
{{- if and $member (not (has $member $pods)) (lookup "v1" "Pod" $.Release.Namespace $member) }}
{{- $lost = append $lost $member }}
{{- end }}
{{- end }}
{{- with $lost }}
{{- fail (printf "these values would delete the pods of cluster members: %s. Keep the previous values of nodes, addedNodes and zones (--reuse-values does), or first remove the members with: kindred cluster plan --remove %s" (join ", " .) (join " --remove " .)) }}
{{- end }}
{{- if first $members }}
{{- range $set := include "kindred.sets" . | fromJsonArray }}
{{- $running := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" $.Release.Namespace $set.name) }}
{{- if and (not $set.joins) $running (gt (len $set.pods) (int $running)) }}
{{- fail "nodes can't increase after the cluster has formed. Keep the previous value, and increase addedNodes instead" }}
{{- end }}
{{- end }}
{{- end }}
