{{- /* Generates a CA and the certificates that don't exist yet. Like the volume claims, their Secrets outlive the release. */}}
{{- include "kindred.checkTlsChange" . }}
{{- include "kindred.checkTls" . }}
{{- if (include "kindred.tls" . | fromJson).isGenerated }}
{{- /* With an API server, even an empty list has a kind. */}}
{{- if not (lookup "v1" "ConfigMap" .Release.Namespace "") }}
{{- fail "the chart can't see the cluster, as in helm template and Argo CD, so it would replace its certificates at every sync. Supply your own with tls.secret and tls.clientSecret. If the release already runs without TLS, set insecure=true instead, and follow 'Secure a running release' in docs/reference/kubernetes.md. To preview an installation, use helm install --dry-run=server" }}
{{- end }}
{{- $days := 3650 }}
{{- $service := printf "%s.%s" .Release.Name .Release.Namespace }}
{{- $pods := include "kindred.host" (list . "*") }}
{{- $hosts := list .Release.Name $service (printf "%s.svc" $service) (printf "%s.svc.cluster.local" $service) $pods (printf "%s.cluster.local" $pods) "localhost" }}
{{- $secrets := dict }}
{{- $missing := list }}
{{- range $name := list "ca" "node" "controller" "backup" "client" }}
{{- with (lookup "v1" "Secret" $.Release.Namespace (printf "%s-%s-tls" $.Release.Name $name)).data }}
{{- $_ := set $secrets $name . }}
{{- else }}
{{- $missing = append $missing $name }}
{{- end }}
{{- end }}
{{- if not $secrets }}
{{- $ca := genCAWithKey (printf "Kindred CA of %s" $service | trunc 64) $days (genPrivateKey "ecdsa") }}
{{- $_ := set $secrets "ca" (dict "tls.crt" (b64enc $ca.Cert) "tls.key" (b64enc $ca.Key)) }}
{{- end }}
{{- range $name := without $missing "ca" }}
{{- if not $secrets.ca }}
{{- fail (printf "the Secret %s-%s-tls is missing, and only the CA in the Secret %s-ca-tls can replace it. Restore one of them" $.Release.Name $name $.Release.Name) }}
{{- end }}
{{- $ca := buildCustomCert (get $secrets.ca "tls.crt") (get $secrets.ca "tls.key") }}
{{- $isNode := eq $name "node" }}
{{- $pair := genSignedCertWithKey $name (ternary (list "127.0.0.1" "::1") list $isNode) (ternary $hosts list $isNode) $days $ca (genPrivateKey "ecdsa") }}
{{- $_ := set $secrets $name (dict "tls.crt" (b64enc $pair.Cert) "tls.key" (b64enc $pair.Key) "ca.crt" (b64enc $ca.Cert)) }}
{{- end }}
{{- range $name, $data := $secrets }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $.Release.Name }}-{{ $name }}-tls
  labels: {{- include "kindred.labels" $ | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: kubernetes.io/tls
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}
