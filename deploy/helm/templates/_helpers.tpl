{{/* The labels that services and policies use to select the pods. */}}
{{- define "kindred.selector" -}}
app.kubernetes.io/name: kindred
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "kindred.labels" -}}
{{ include "kindred.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The zones, or one group of nodes without a zone. */}}
{{- define "kindred.zones" -}}
{{- if and .Values.zones (mod .Values.nodes (len .Values.zones)) }}
{{- fail (printf "%v nodes cannot be divided evenly among %d zones" .Values.nodes (len .Values.zones)) }}
{{- end }}
{{- if and .Values.zones (mod .Values.addedNodes (len .Values.zones)) }}
{{- fail (printf "%v added nodes cannot be divided evenly among %d zones" .Values.addedNodes (len .Values.zones)) }}
{{- end }}
{{- .Values.zones | default (list "") | toJson }}
{{- end }}

{{/* The configuration shared by all nodes. A member's ID is its pod name. */}}
{{- define "kindred.config" -}}
{{- $config := deepCopy .Values.config }}
{{- if dig "http" "api" false $config }}
{{- $service := printf "%s.%s" .Release.Name .Release.Namespace }}
{{- $pods := include "kindred.host" (list . "*") }}
{{- $hosts := list .Release.Name $service (printf "%s.svc" $service) (printf "%s.svc.cluster.local" $service) (printf "%s.cluster.local" $pods) }}
{{- $_ := set $config.http "allowed_hosts" (concat $hosts ($config.http.allowed_hosts | default list)) }}
{{- end }}
{{- toYaml $config }}
members:
{{- $zones := include "kindred.zones" . | fromJsonArray }}
{{- range $zone := $zones }}
{{- range $index := until (int (div $.Values.nodes (len $zones))) }}
{{- $id := printf "%s-%d" (include "kindred.set" (list $ $zone)) $index }}
  - id: {{ $id }}
    host: {{ include "kindred.host" (list $ $id) }}
    {{- with $zone }}
    zone: {{ . | quote }}
    {{- end }}
    {{- with include "kindred.shards" $ }}
    shards: {{ . }}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The number of shards in each pod, or nothing if the pods have none. */}}
{{- define "kindred.shards" -}}
{{- if gt (int .Values.shards) 1 }}{{ int .Values.shards }}{{ end }}
{{- end }}

{{/* Converts a Kubernetes quantity, such as 1.5Gi, to a number. */}}
{{- define "kindred.quantity" -}}
{{- $suffix := regexFind "[A-Za-z]*$" (toString .) }}
{{- $factors := dict "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 "Ei" 0x1p60 }}
{{- mulf (trimSuffix $suffix (toString .)) (get $factors $suffix | default 1) }}
{{- end }}

{{/* A numeric setting of the nodes, given the root, its section and its name. Empty if the values leave it at its default. */}}
{{- define "kindred.setting" -}}
{{- $values := (first .).Values }}
{{- $value := get (get $values.config (index . 1) | default dict) (index . 2) }}
{{- $variable := printf "KINDRED_%s" (join "_" (rest .)) | upper }}
{{- range $values.extraEnv }}
{{- if eq .name $variable }}
{{- $value = .value }}
{{- end }}
{{- end }}
{{- if $value }}{{ int64 (float64 $value) }}{{ end }}
{{- end }}

{{/* The name of a StatefulSet. Zone names may contain characters that are invalid in Kubernetes object names. */}}
{{- define "kindred.set" -}}
{{- $root := first . }}
{{- $suffix := regexReplaceAll "[^a-z0-9-]" (lower (last .)) "-" }}
{{- trimSuffix "-" (printf "%s-%s" $root.Release.Name $suffix) }}
{{- end }}

{{/* All StatefulSets. Each zone has one for the initial nodes and one for the added nodes. */}}
{{- define "kindred.sets" -}}
{{- $zones := include "kindred.zones" . | fromJsonArray }}
{{- $sets := list }}
{{- $names := list }}
{{- range $zone := $zones }}
{{- range $joins := list false true }}
{{- $name := include "kindred.set" (list $ (ternary (printf "added-%s" $zone) $zone $joins)) }}
{{- $pods := list }}
{{- range $index := until (int (div (ternary $.Values.addedNodes $.Values.nodes $joins) (len $zones))) }}
{{- $pods = append $pods (printf "%s-%d" $name $index) }}
{{- end }}
{{- if $pods }}
{{- if has $name $names }}
{{- fail (printf "two zones would share the StatefulSet %s. Zone names must differ in more than case and punctuation" $name) }}
{{- end }}
{{- if gt (len $name) 52 }}
{{- fail (printf "Kubernetes can't create pods for the StatefulSet %s, because its name is longer than 52 characters. Use a shorter release name" $name) }}
{{- end }}
{{- $names = append $names $name }}
{{- $sets = append $sets (dict "zone" $zone "name" $name "pods" $pods "joins" $joins) }}
{{- end }}
{{- end }}
{{- end }}
{{- $sets | toJson }}
{{- end }}

{{/* The selector of a StatefulSet, given the root and an element of kindred.sets. */}}
{{- define "kindred.setSelector" -}}
{{ include "kindred.selector" (first .) }}
{{- with (last .).zone }}
kindred/zone: {{ . | quote }}
{{- end }}
{{- if (last .).joins }}
kindred/added: 'true'
{{- end }}
{{- end }}

{{/* The names of all pods that run a node. */}}
{{- define "kindred.pods" -}}
{{- $pods := list }}
{{- range $set := include "kindred.sets" . | fromJsonArray }}
{{- $pods = concat $pods $set.pods }}
{{- end }}
{{- $pods | toJson }}
{{- end }}

{{/* The names of the pods that found the cluster. */}}
{{- define "kindred.initialPods" -}}
{{- $pods := list }}
{{- range $set := include "kindred.sets" . | fromJsonArray }}
{{- if not $set.joins }}
{{- $pods = concat $pods $set.pods }}
{{- end }}
{{- end }}
{{- $pods | toJson }}
{{- end }}

{{/* The host name that other nodes use to reach a pod. */}}
{{- define "kindred.host" -}}
{{- $root := first . }}
{{- printf "%s.%s-peers.%s.svc" (last .) $root.Release.Name $root.Release.Namespace }}
{{- end }}

{{- define "kindred.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* Changes whenever the values, the chart version or the controller change. */}}
{{- define "kindred.checksum" -}}
{{- list .Values .Chart.Version .Chart.AppVersion (.Files.Glob "controller/*.ts").AsConfig | toJson | sha256sum }}
{{- end }}

{{/* A node's environment variables, except those that extraEnv overrides. */}}
{{- define "kindred.variables" -}}
{{- $variables := dict }}
{{- /* The image sets this variable, and variables override the configuration file. */}}
{{- with dig "listen" "host" "" .Values.config }}
{{- $_ := set $variables "KINDRED_LISTEN_HOST" . }}
{{- end }}
{{- /* Clients of the Service may connect to the pods directly. */}}
{{- $_ := set $variables "KINDRED_LISTEN_DISCOVERY" (dig "listen" "discovery" "always" .Values.config) }}
{{- $_ := merge $variables (include "kindred.tls" . | fromJson).variables }}
{{- /* Release 0.8.0 doesn't need this setting, and rejects it. Its pods may read the new kindred.yaml during an upgrade. */}}
{{- if and .Values.insecure (not (hasPrefix "0.8." .Values.image.tag)) }}
{{- $_ := set $variables "KINDRED_INSECURE" "true" }}
{{- end }}
{{- range .Values.extraEnv }}
{{- $_ := unset $variables .name }}
{{- end }}
{{- $variables | toJson }}
{{- end }}

{{/*
Merges a value into the chart's defaults, given both. Null or an empty string removes a field. The defaults can't be in values.yaml, because
`helm upgrade --reuse-values` omits those that an earlier chart didn't have.
*/}}
{{- define "kindred.merge" -}}
{{- $merged := mergeOverwrite (first .) (last . | default dict | deepCopy) }}
{{- range $name, $value := $merged }}
{{- if has (toJson $value) (list `""` "null") }}
{{- $_ := unset $merged $name }}
{{- end }}
{{- end }}
{{- toYaml $merged }}
{{- end }}

{{- define "kindred.podSecurity" -}}
{{- $defaults := dict
  "runAsNonRoot" true
  "runAsUser" 10001
  "runAsGroup" 10001
  "fsGroup" 10001
  "fsGroupChangePolicy" "OnRootMismatch"
  "seccompProfile" (dict "type" "RuntimeDefault")
}}
{{- include "kindred.merge" (list $defaults .Values.podSecurityContext) }}
{{- end }}

{{- define "kindred.containerSecurity" -}}
{{- $defaults := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
{{- include "kindred.merge" (list $defaults .Values.securityContext) }}
{{- end }}

{{/* The labels and annotations of a pod, given the root and the chart's own labels and annotations. */}}
{{- define "kindred.podMetadata" -}}
{{- $values := (first .).Values }}
{{- range $name := keys ($values.podLabels | default dict) ($values.podAnnotations | default dict) }}
{{- if regexMatch `^(kindred/.*|app\.kubernetes\.io/(name|instance)|prometheus\.io/port)$` $name }}
{{- fail (printf "the chart depends on its own value of %s. Remove it from podLabels and podAnnotations" $name) }}
{{- end }}
{{- end -}}
labels: {{- mergeOverwrite (dict) (index . 1) ($values.podLabels | default dict) | toYaml | nindent 2 }}
{{- with mergeOverwrite (last .) ($values.podAnnotations | default dict) }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The fields that decide where a pod runs, given the root, the pod's zone if any, and its affinity. */}}
{{- define "kindred.placement" -}}
{{- $values := (first .).Values }}
{{- $machines := $values.nodeSelector | default dict | deepCopy }}
{{- with index . 1 }}
{{- if ne . (get $machines "topology.kubernetes.io/zone" | default .) }}
{{- fail "nodeSelector contradicts zones. Remove topology.kubernetes.io/zone from nodeSelector" }}
{{- end }}
{{- $_ := set $machines "topology.kubernetes.io/zone" . }}
{{- end }}
{{- $fields := dict "nodeSelector" $machines "affinity" (last .) "tolerations" $values.tolerations "priorityClassName" $values.priorityClassName }}
{{- range $name, $value := $fields }}
{{- if $value }}
{{ dict $name $value | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{/* The affinity of the nodes. It keeps them on separate machines, in addition to what the values ask for. */}}
{{- define "kindred.affinity" -}}
{{- $affinity := .Values.affinity | default dict | deepCopy }}
{{- if not .Values.shareMachines }}
{{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "kindred.selector" . | fromYaml)) }}
{{- $rules := $affinity.podAntiAffinity | default dict }}
{{- $_ := set $affinity "podAntiAffinity" (set $rules $required (prepend (get $rules $required | default list) $apart)) }}
{{- end }}
{{- toYaml $affinity }}
{{- end }}

{{/* The placement of a pod that runs no node. Rules about other pods are meant for the nodes, and could leave it without a machine. */}}
{{- define "kindred.auxiliaryPlacement" -}}
{{- include "kindred.placement" (list . "" (pick (.Values.affinity | default dict) "nodeAffinity")) }}
{{- end }}

{{- define "kindred.controllerResources" -}}
requests:
  cpu: 10m
  memory: 128Mi
limits:
  memory: 512Mi
{{- end }}
