# With three replicas, QUORUM requests succeed while one member is down. The controller sets maxUnavailable to 1, plus the initial nodes
# that the cluster has removed. Until it has, the budget allows no eviction. Helm and Argo CD would reset a value that was written here.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "kindred.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "kindred.selector" . | nindent 6 }}
