# With three replicas, QUORUM requests succeed while one member is down. A pod that is waiting to be added also counts as down,
# because it can become a member at any time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "kindred.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "kindred.selector" . | nindent 6 }}
