# `helm rollback` and Argo CD skip the chart's other checks, so they run this Job before they change anything.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-check
  labels: {{- include "kindred.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-output-log-policy: hook-failed
    argocd.argoproj.io/hook: PreSync
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 600
  template:
    {{- $labels := dict "app.kubernetes.io/name" "kindred-check" "app.kubernetes.io/instance" .Release.Name }}
    metadata: {{- include "kindred.podMetadata" (list . $labels dict) | nindent 6 }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- include "kindred.auxiliaryPlacement" . | nindent 6 }}
      securityContext: {{- include "kindred.podSecurity" . | nindent 8 }}
      containers:
        - name: check
          image: {{ include "kindred.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - bash
            - -c
            - |
              for member in $MEMBERS; do
                [[ $member == {{ .Release.Name }}-* && " $PODS " != *" $member "* ]] || continue
                echo "This revision would delete the pod of the cluster member $member, so nothing was changed. Keep the current values of"
                echo "nodes, addedNodes and zones, or first remove the member with: kindred cluster plan --remove $member"
                echo "If Helm lists the rollback as pending, end it with: helm --namespace {{ .Release.Namespace }} rollback {{ .Release.Name }}"
                exit 1
              done
          env:
            - name: PODS
              value: {{ include "kindred.pods" . | fromJsonArray | join " " | quote }}
            - name: MEMBERS
              valueFrom:
                configMapKeyRef:
                  name: {{ .Release.Name }}-members
                  key: members
                  optional: true
          resources: {{- include "kindred.controllerResources" . | nindent 12 }}
          securityContext: {{- include "kindred.containerSecurity" . | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
