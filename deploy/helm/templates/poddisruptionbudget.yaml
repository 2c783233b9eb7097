# With three replicas, QUORUM requests succeed while one member is down.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}{{ if include "kindred.managesBudget" . }}-members{{ end }}
  labels: {{- include "kindred.labels" . | nindent 4 }}
spec:
  {{- if include "kindred.managesBudget" . }}
  # maxUnavailable would count pods that aren't members as down, and an earlier release's pods with a failed shard as up. Instead, the controller
  # sets minAvailable. Until it does, the budget allows no evictions. The name differs because a budget can't have both fields.
  {{- else }}
  maxUnavailable: 1
  {{- end }}
  selector:
    matchLabels: {{- include "kindred.selector" . | nindent 6 }}
