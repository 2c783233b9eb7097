{{- $name := printf "%s-controller" .Release.Name }}
{{- $sets := list }}
{{- $resettable := list }}
{{- range $set := include "kindred.sets" . | fromJsonArray }}
{{- $sets = append $sets $set.name }}
{{- if and $set.joins (eq (toString $.Values.storage.keepRemoved) "false") }}
{{- $resettable = concat $resettable $set.pods }}
{{- end }}
{{- end }}
{{- $settings := dict
  "release" .Release.Name
  "namespace" .Release.Namespace
  "checksum" (include "kindred.checksum" .)
  "sets" $sets
  "resettable" $resettable
  "initialPods" (include "kindred.initialPods" . | fromJsonArray)
  "isInstall" .Release.IsInstall
  "minReadySeconds" (.Values.minReadySeconds | default 10)
  "doneFile" "/run/kindred-controller/done"
}}
{{- $caller := include "kindred.caller" (list . "controller") | fromJson }}
{{- if $caller.volume }}
{{- $_ := set $settings "tlsDirectory" "/etc/kindred-tls" }}
{{- end }}
{{- $pods := include "kindred.pods" . | fromJsonArray }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "kindred.labels" . | nindent 4 }}
data: {{- (.Files.Glob "controller/*.ts").AsConfig | nindent 2 }}
---
# The controller publishes the current members here, in the keys "members" and "count". Once it has set "founded", it never
# founds a cluster again.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-members
  labels: {{- include "kindred.labels" . | nindent 4 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "kindred.labels" . | nindent 4 }}
---
# The controller can change only the objects of this release.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- include "kindred.labels" . | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [list]
  - apiGroups: ['']
    resources: [pods]
    verbs: [list]
  - apiGroups: ['']
    resources: [pods]
    resourceNames: {{ toJson $pods }}
    verbs: [delete]
  - apiGroups: ['']
    resources: [pods/eviction]
    resourceNames: {{ toJson $pods }}
    verbs: [create]
  - apiGroups: ['']
    resources: [configmaps]
    resourceNames: [{{ .Release.Name }}-members]
    verbs: [get, patch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    resourceNames: [{{ .Release.Name }}]
    verbs: [get, patch]
  {{- with $resettable }}
  - apiGroups: ['']
    resources: [persistentvolumeclaims]
    resourceNames:
      {{- range . }}
      - data-{{ . }}
      {{- end }}
    verbs: [delete]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "kindred.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace | quote }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "kindred.labels" . | nindent 4 }}
spec:
  replicas: 1
  strategy:
    type: Recreate
  # A new pod becomes ready when the rollout is complete, which can take a long time in a large cluster.
  progressDeadlineSeconds: 86400
  selector:
    {{- $selector := dict "app.kubernetes.io/name" "kindred-controller" "app.kubernetes.io/instance" .Release.Name }}
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata: {{- include "kindred.podMetadata" (list . $selector dict) | nindent 6 }}
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- include "kindred.auxiliaryPlacement" . | nindent 6 }}
      securityContext: {{- include "kindred.podSecurity" . | nindent 8 }}
      containers:
        - name: controller
          image: {{ include "kindred.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [node, /opt/kindred-controller/main.ts]
          env:
            - name: SETTINGS
              value: {{ toJson $settings | quote }}
            - name: SERVICE_ACCOUNT_DIRECTORY
              value: /var/run/secrets/kubernetes.io/serviceaccount
            {{- range $variable, $value := $caller.variables }}
            - name: {{ $variable }}
              value: {{ $value | quote }}
            {{- end }}
          readinessProbe:
            exec:
              command: [test, -f, {{ $settings.doneFile }}]
            periodSeconds: 2
          resources: {{- include "kindred.controllerResources" . | nindent 12 }}
          securityContext: {{- include "kindred.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - name: program
              mountPath: /opt/kindred-controller
            - name: state
              mountPath: /run/kindred-controller
            {{- if $caller.volume }}
            - name: tls
              mountPath: /etc/kindred-tls
              readOnly: true
            {{- end }}
      volumes:
        - name: program
          configMap:
            name: {{ $name }}
        - name: state
          emptyDir: {}
        {{- with $caller.volume }}
        - name: tls
          secret: {{ toJson . }}
        {{- end }}
