{{/* What a node's ports accept, given its kindred.yaml and its environment variables. The defaults match the server's. */}}
{{- define "kindred.tlsOf" -}}
{{- $tls := dict }}
{{- range $name, $value := (first .).tls }}
{{- if not (kindIs "invalid" $value) }}
{{- /* YAML reads off as false. */}}
{{- $_ := set $tls $name (ternary "off" (toString $value) (eq (toString $value) "false")) }}
{{- end }}
{{- end }}
{{- range last . }}
{{- if hasPrefix "KINDRED_TLS_" .name }}
{{- $_ := set $tls (trimPrefix "KINDRED_TLS_" .name | lower) (.value | default "unknown") }}
{{- end }}
{{- end }}
{{- $default := ternary "required" "off" (hasKey $tls "certificate") }}
{{- $clients := $tls.clients | default $default }}
{{- dict
  "given" $tls
  "clients" $clients
  "metrics" ($tls.metrics | default $clients)
  "peers" ($tls.peers | default (ternary $default "off" (hasKey $tls "ca")))
  "client_certificates" ($tls.client_certificates | default "off")
  | toJson
}}
{{- end }}

{{/*
The result of kindred.tlsOf for these values, with the variables that the chart adds, the Secret of the nodes, and whether the chart
generates that Secret. `given` has only the operator's own settings.
*/}}
{{- define "kindred.tls" -}}
{{- $extraEnv := .Values.extraEnv | default list }}
{{- $given := (include "kindred.tlsOf" (list .Values.config $extraEnv) | fromJson).given }}
{{- $isGenerated := and (not .Values.tls.secret) (not $given.certificate) (or (not .Values.insecure) (not (empty $given))) }}
{{- $secret := ternary (printf "%s-node-tls" .Release.Name) .Values.tls.secret $isGenerated }}
{{- $variables := dict }}
{{- if $secret }}
{{- $_ := set $variables "KINDRED_TLS_CERTIFICATE" "/etc/kindred-tls/tls.crt" }}
{{- $_ := set $variables "KINDRED_TLS_KEY" "/etc/kindred-tls/tls.key" }}
{{- $_ := set $variables "KINDRED_TLS_CA" "/etc/kindred-tls/ca.crt" }}
{{- $_ := set $variables "KINDRED_TLS_NODE_NAME" (include "kindred.host" (list . "{id}")) }}
{{- end }}
{{- if and (or $isGenerated (not .Values.insecure)) (not $given.client_certificates) }}
{{- $_ := set $variables "KINDRED_TLS_CLIENT_CERTIFICATES" ($given.clients | default "required") }}
{{- end }}
{{- $env := list }}
{{- range $name, $value := $variables }}
{{- $env = append $env (dict "name" $name "value" $value) }}
{{- end }}
{{- $tls := include "kindred.tlsOf" (list .Values.config (concat $env $extraEnv)) | fromJson }}
{{- $_ := set $tls "given" $given }}
{{- merge (dict "secret" $secret "isGenerated" $isGenerated "variables" $variables) $tls | toJson }}
{{- end }}

{{/*
The variables and the TLS volume of a pod that calls the nodes, given the root and the pod's name. It never gets the nodes' private key,
which would give access to the peer port.
*/}}
{{- define "kindred.caller" -}}
{{- $root := first . }}
{{- $tls := include "kindred.tls" $root | fromJson }}
{{- $secret := ternary (printf "%s-%s-tls" $root.Release.Name (last .)) $root.Values.tls.clientSecret $tls.isGenerated }}
{{- $variables := dict "KINDRED_ENDPOINT" (printf "%s.%s.svc:7400" $root.Release.Name $root.Release.Namespace) }}
{{- $volume := dict }}
{{- if $secret }}
{{- $volume = dict "secretName" $secret "defaultMode" 0440 }}
{{- else if $tls.secret }}
{{- $volume = dict "secretName" $tls.secret "items" (list (dict "key" "ca.crt" "path" "ca.crt")) "optional" true }}
{{- end }}
{{- if and $volume (ne $tls.clients "off") }}
{{- $_ := set $variables "KINDRED_CA" "/etc/kindred-tls/ca.crt" }}
{{- if $secret }}
{{- $_ := set $variables "KINDRED_CERT" "/etc/kindred-tls/tls.crt" }}
{{- $_ := set $variables "KINDRED_KEY" "/etc/kindred-tls/tls.key" }}
{{- end }}
{{- end }}
{{- dict "variables" $variables "volume" $volume | toJson }}
{{- end }}

{{/* Rejects values that would lock out the clients or the peers of the running nodes. */}}
{{- define "kindred.checkTlsChange" -}}
{{- $tls := include "kindred.tls" . | fromJson }}
{{- $set := first (include "kindred.sets" . | fromJsonArray) }}
{{- /* The StatefulSets are missing while the volumes are enlarged. */}}
{{- $pod := dig "spec" "template" dict (lookup "apps/v1" "StatefulSet" .Release.Namespace $set.name) | default (lookup "v1" "Pod" .Release.Namespace (first $set.pods)) }}
{{- $config := dig "data" "kindred.yaml" "" (lookup "v1" "ConfigMap" .Release.Namespace .Release.Name) | fromYaml }}
{{- if and $pod $config }}
{{- $before := include "kindred.tlsOf" (list $config (first $pod.spec.containers).env) | fromJson }}
{{- $guide := "'Secure a running release' in docs/reference/kubernetes.md" }}
{{- $needsCertificates := and (eq $tls.client_certificates "required") (ne $before.client_certificates "required") }}
{{- if and $needsCertificates (not $tls.given.client_certificates) }}
{{- fail (printf "this release accepts clients without a certificate, and these values would lock them out. To keep it open to every pod, set insecure=true and keep the previous TLS values. To secure it without downtime, follow %s" $guide) }}
{{- end }}
{{- $steps := dict "clients" (dict "off" 0 "optional" 1 "required" 2) "peers" (dict "off" 0 "optional" 1 "preferred" 2 "required" 3) }}
{{- range $port, $step := $steps }}
{{- $from := get $before $port }}
{{- $to := get $tls $port }}
{{- if and (hasKey $step $from) (hasKey $step $to) (not (has (sub (get $step $from) (get $step $to) | int) (list -1 0 1))) }}
{{- fail (printf "these values would change tls.%s from %s to %s, which would lock out the running %s. Keep the previous values, or change the setting in steps, as in %s" $port $from $to $port $guide) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Rejects values with which the nodes wouldn't start, or the controller couldn't call them. */}}
{{- define "kindred.checkTls" -}}
{{- $tls := include "kindred.tls" . | fromJson }}
{{- if hasKey .Values.config "insecure" }}
{{- fail "set insecure instead of config.insecure" }}
{{- end }}
{{- if not .Values.insecure }}
{{- range $port := list "clients" "peers" "metrics" }}
{{- if ne (get $tls $port) "required" }}
{{- fail (printf "tls.%s is %s, so the nodes would accept plaintext from every pod. Set config.tls.%s=required, or allow it with insecure=true" $port (get $tls $port) $port) }}
{{- end }}
{{- end }}
{{- if eq $tls.client_certificates "off" }}
{{- fail "the controller authenticates with a certificate. Set config.tls.client_certificates=optional, which also accepts tokens, or set insecure=true" }}
{{- end }}
{{- end }}
{{- $clientSecret := .Values.tls.clientSecret }}
{{- if and $clientSecret (or $tls.isGenerated (eq $clientSecret $tls.secret)) }}
{{- fail "tls.clientSecret needs another Secret in tls.secret, because only the nodes may hold their key" }}
{{- end }}
{{- if and (not $tls.isGenerated) (not $clientSecret) (or (not .Values.insecure) (eq $tls.client_certificates "required")) }}
{{- $need := ternary "a certificate" "a certificate or a token" (eq $tls.client_certificates "required") }}
{{- $open := ternary "" ". If running clients have none, set insecure=true instead, and follow 'Secure a running release' in docs/reference/kubernetes.md" (eq (toString $tls.given.client_certificates) "required") }}
{{- fail (printf "every caller needs %s, and the controller may not use that of the nodes. Set tls.clientSecret to a Secret with tls.crt, tls.key and ca.crt of a client certificate from the same CA%s" $need $open) }}
{{- end }}
{{- end }}
