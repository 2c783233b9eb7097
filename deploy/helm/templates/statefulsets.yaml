{{- $sets := include "kindred.sets" . | fromJsonArray }}
{{- $initialPods := include "kindred.initialPods" . | fromJsonArray }}
{{- $tls := include "kindred.tls" . | fromJson }}
{{- $annotations := dict "kindred/config" (include "kindred.config" . | sha256sum) "prometheus.io/scrape" "true" "prometheus.io/port" "7600" }}
{{- if eq $tls.metrics "required" }}
{{- $_ := set $annotations "prometheus.io/scheme" "https" }}
{{- end }}
{{- range $set := $sets }}
{{- $zone := $set.zone }}
{{- $selector := include "kindred.setSelector" (list $ $set) | fromYaml }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $set.name }}
  labels: {{- include "kindred.labels" $ | nindent 4 }}
  annotations:
    kindred/checksum: {{ include "kindred.checksum" $ | quote }}
spec:
  serviceName: {{ $.Release.Name }}-peers
  replicas: {{ len $set.pods }}
  # Nodes wait for each other, so they must all start at once.
  podManagementPolicy: Parallel
  # A rolling update would restart a pod in every StatefulSet at once, even while another pod is down. The controller restarts the pods.
  updateStrategy:
    type: OnDelete
  selector:
    matchLabels: &pods {{- toYaml $selector | nindent 6 }}
  template:
    metadata: {{- include "kindred.podMetadata" (list $ $selector $annotations) | nindent 6 }}
    spec:
      # Nodes don't need the service account token or the service environment variables.
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- include "kindred.placement" (list $ $zone (include "kindred.affinity" $ | fromYaml)) | nindent 6 }}
      {{- if not $zone }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *pods
      {{- end }}
      securityContext: {{- include "kindred.podSecurity" $ | nindent 8 }}
      # Besides the time to drain, this allows 5 s for clients to be routed elsewhere, 10 s until a machine kills its stuck shards,
      # and 5 s for it to report them.
      {{- $drainMs := include "kindred.setting" (list $ "timeouts" "drain_ms") | default 10000 }}
      terminationGracePeriodSeconds: {{ divf $drainMs 1000 | ceil | int | add 20 | max 30 }}
      containers:
        - name: kindred
          image: {{ include "kindred.image" $ }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          args:
            - server
            - --config
            - /etc/kindred/kindred.yaml
            {{- if $set.joins }}
            {{- range $seed := slice $initialPods 0 (min 3 (len $initialPods)) }}
            - --join
            - {{ include "kindred.host" (list $ $seed) }}
            {{- end }}
            - --member
            - $(KINDRED_NODE)@{{ include "kindred.host" (list $ "$(KINDRED_NODE)") }}{{ with $zone }}/{{ . }}{{ end }}{{ with include "kindred.shards" $ }}#{{ . }}{{ end }}
            {{- end }}
          env:
            - name: KINDRED_NODE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- range $name, $value := include "kindred.variables" $ | fromJson }}
            - name: {{ $name }}
              value: {{ $value | quote }}
            {{- end }}
            {{- with $.Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: grpc
              containerPort: 7400
            - name: peer
              containerPort: 7500
            - name: http
              containerPort: 7600
          startupProbe:
            httpGet: &alive
              path: /healthz
              port: http
            periodSeconds: 2
            failureThreshold: 60
          # A node with a hung disk responds slowly. A restart wouldn't help, so allow it a minute.
          livenessProbe:
            httpGet: *alive
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # The disruption budget counts ready pods, so a pod must have its data and have met its peers first.
          readinessProbe:
            httpGet:
              path: /readyz?synced
              port: http
            periodSeconds: 5
            timeoutSeconds: 2
            failureThreshold: 2
          lifecycle:
            preStop:
              sleep:
                seconds: 5
          resources: {{- toYaml $.Values.resources | nindent 12 }}
          securityContext: {{- include "kindred.containerSecurity" $ | nindent 12 }}
          # Copies the reason for a failure into the pod status, where the controller and `kubectl describe` find it.
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - name: data
              mountPath: /var/lib/kindred
            - name: config
              mountPath: /etc/kindred
            {{- if $tls.secret }}
            - name: tls
              mountPath: /etc/kindred-tls
              readOnly: true
            {{- end }}
            {{- with $.Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ $.Release.Name }}
        {{- with $tls.secret }}
        - name: tls
          secret:
            secretName: {{ . }}
            defaultMode: 0440
        {{- end }}
        {{- with $.Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storage.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $.Values.storage.size }}
{{- end }}
