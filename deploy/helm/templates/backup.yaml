{{- /* `helm upgrade --reuse-values` omits the defaults that an earlier chart didn't have, so they are repeated here. */}}
{{- $backup := .Values.backup | default dict }}
{{- if $backup.repo }}
{{- if eq (empty $backup.keySecret) (not (has "--no-encryption" ($backup.extraArgs | default list))) }}
{{- fail "backups need either backup.keySecret, or --no-encryption in backup.extraArgs" }}
{{- end }}
{{- $caller := include "kindred.caller" (list . "backup") | fromJson }}
{{- $variables := $caller.variables }}
{{- $usesTls := hasKey $variables "KINDRED_CA" }}
{{- if $backup.keySecret }}
{{- $_ := set $variables "KINDRED_BACKUP_KEY_FILE" "/etc/kindred-backup/backup.key" }}
{{- end }}
{{- range $backup.extraEnv }}
{{- $_ := unset $variables .name }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-backup
  labels: {{- include "kindred.labels" . | nindent 4 }}
spec:
  replicas: 1
  # A rolling update would wait forever for a volume that only one machine can mount.
  strategy:
    type: Recreate
  selector:
    {{- $selector := dict "app.kubernetes.io/name" "kindred-backup" "app.kubernetes.io/instance" .Release.Name }}
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata: {{- include "kindred.podMetadata" (list . $selector (dict "prometheus.io/scrape" "true" "prometheus.io/port" "7900")) | nindent 6 }}
    spec:
      {{- with $backup.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- include "kindred.auxiliaryPlacement" . | nindent 6 }}
      securityContext: {{- include "kindred.podSecurity" . | nindent 8 }}
      containers:
        - name: backup
          image: {{ include "kindred.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - backup
            - --repo
            - {{ $backup.repo | quote }}
            - --every
            - {{ $backup.every | default "1h" | quote }}
            - --keep
            - {{ $backup.keep | default "14d" | quote }}
            - --metrics-port
            - {{ ternary "[::]:7900" "0.0.0.0:7900" (contains ":" (dig "listen" "host" "" .Values.config)) | quote }}
            {{- range $backup.extraArgs }}
            - {{ . | quote }}
            {{- end }}
          env:
            {{- range $name, $value := $variables }}
            - name: {{ $name }}
              value: {{ $value | quote }}
            {{- end }}
            {{- with $backup.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: metrics
              containerPort: 7900
          livenessProbe:
            httpGet:
              path: /healthz
              port: metrics
            periodSeconds: 30
            timeoutSeconds: 10
            failureThreshold: 6
          resources: {{- toYaml ($backup.resources | default (dict "requests" (dict "cpu" "100m" "memory" "512Mi") "limits" (dict "memory" "1Gi"))) | nindent 12 }}
          securityContext: {{- include "kindred.containerSecurity" . | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            {{- if $backup.keySecret }}
            - name: key
              mountPath: /etc/kindred-backup
              readOnly: true
            {{- end }}
            {{- if $usesTls }}
            - name: tls
              mountPath: /etc/kindred-tls
              readOnly: true
            {{- end }}
            {{- with $backup.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        {{- with $backup.keySecret }}
        - name: key
          secret:
            secretName: {{ . }}
            defaultMode: 0440
        {{- end }}
        {{- if $usesTls }}
        - name: tls
          secret: {{ toJson $caller.volume }}
        {{- end }}
        {{- with $backup.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
