{{- $needsTls := eq (include "kindred.tls" . | fromJson).clients "required" -}}
# The client service. Any ready node can serve any request.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "kindred.labels" . | nindent 4 }}
spec:
  selector: {{- include "kindred.selector" . | nindent 4 }}
  ports:
    - name: grpc
      port: 7400
      targetPort: grpc
      appProtocol: {{ ternary "https" "kubernetes.io/h2c" $needsTls }}
    {{- if dig "http" "api" false .Values.config }}
    - name: http
      port: 7600
      targetPort: http
      appProtocol: {{ ternary "https" "http" $needsTls }}
    {{- end }}
---
# Gives each pod a DNS name even before it is ready, because nodes must find each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-peers
  labels: {{- include "kindred.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "kindred.selector" . | nindent 4 }}
  ports:
    - name: peer
      port: 7500
      targetPort: peer
    - name: http
      port: 7600
      targetPort: http
