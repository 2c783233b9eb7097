# Access to the peer port allows forging records, so restrict it to nodes. Requires a network plugin that enforces policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "kindred.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "kindred.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "kindred.selector" . | nindent 14 }}
      ports:
        - port: peer
        {{- with include "kindred.shards" . }}
        - { port: 7501, endPort: {{ add 7499 . }} }
        {{- end }}
    # The HTTP API has the same TLS requirements and permissions as the client port.
    - ports:
        - port: grpc
        - port: http
        {{- with include "kindred.shards" . }}
        - { port: 7401, endPort: {{ add 7400 . }} }
        - { port: 7601, endPort: {{ add 7600 . }} }
        {{- end }}
