{{- /*
The chart of release 0.2.0 left the update strategy at its default. Server-side apply, which Helm 4 uses, can't remove the defaulted
field rollingUpdate, and the API server rejects OnDelete while that field exists. This hook removes it before the first upgrade.
*/}}
{{- $rolling := list }}
{{- range $set := include "kindred.sets" . | fromJsonArray }}
{{- if dig "spec" "updateStrategy" "rollingUpdate" "" (lookup "apps/v1" "StatefulSet" $.Release.Namespace $set.name) }}
{{- $rolling = append $rolling $set.name }}
{{- end }}
{{- end }}
{{- define "kindred.hookMetadata" -}}
name: {{ .Release.Name }}-migrate
labels: {{- include "kindred.labels" . | nindent 2 }}
annotations:
  helm.sh/hook: pre-upgrade
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- if $rolling }}
{{- $name := printf "%s-migrate" .Release.Name }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "kindred.hookMetadata" . | nindent 2 }}
data: {{- (.Files.Glob "controller/*.ts").AsConfig | nindent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "kindred.hookMetadata" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "kindred.hookMetadata" . | nindent 2 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: {{ toJson $rolling }}
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "kindred.hookMetadata" . | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace | quote }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "kindred.hookMetadata" . | nindent 2 }}
    helm.sh/hook-weight: '1'
spec:
  template:
    metadata: {{- include "kindred.podMetadata" (list . dict dict) | nindent 6 }}
    spec:
      restartPolicy: OnFailure
      serviceAccountName: {{ $name }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- include "kindred.auxiliaryPlacement" . | nindent 6 }}
      securityContext: {{- include "kindred.podSecurity" . | nindent 8 }}
      containers:
        - name: migrate
          image: {{ include "kindred.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - node
            - /opt/kindred-controller/disable-rolling-update.ts
            {{- range $rolling }}
            - /apis/apps/v1/namespaces/{{ $.Release.Namespace }}/statefulsets/{{ . }}
            {{- end }}
          env:
            - name: SERVICE_ACCOUNT_DIRECTORY
              value: /var/run/secrets/kubernetes.io/serviceaccount
          resources: {{- include "kindred.controllerResources" . | nindent 12 }}
          securityContext: {{- include "kindred.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - name: program
              mountPath: /opt/kindred-controller
      volumes:
        - name: program
          configMap:
            name: {{ $name }}
{{- end }}
