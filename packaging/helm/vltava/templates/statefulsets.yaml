{{- include "vltava.checkValues" . }}
{{- include "vltava.checkUpgrade" . }}
{{- $name := include "vltava.name" . }}
{{- $separate := eq .Values.roles "separate" }}
{{- $scheme := ternary "HTTPS" "HTTP" .Values.tls.enabled }}
{{- $image := printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) }}
{{- with .Values.image.digest }}{{ $image = printf "%s@%s" $image . }}{{ end }}
{{- range $role := ternary (list "broker" "controller") (list "broker") $separate }}
{{- with $ }}
{{- $pool := get .Values $role }}
{{- $isBroker := eq $role "broker" }}
{{- $setName := ternary $name (print $name "-controller") $isBroker }}
{{- $external := ternary .Values.external.type "none" $isBroker }}
{{- $hasUsers := and $isBroker .Values.auth.usersSecret }}
{{- $tier := ternary (.Values.tieredStorage | default dict) dict $isBroker }}
{{- $apply := ternary (.Values.apply | default dict) dict $isBroker }}
{{- $hasKeyFile := and $tier.credentialsSecret (hasPrefix "gs:" $tier.url) }}
{{- $pods := set (include "vltava.selector" . | fromYaml) "app.kubernetes.io/component" $role }}
{{- /* In the selector, so that the API server rejects a change of either. */}}
{{- $selector := merge (dict "vltava/quorum" (include "vltava.quorum" .) "vltava/node-protocol" (include "vltava.nodeProtocol" .)) $pods }}
{{- /* In the template and not in a ConfigMap: a pod keeps its configuration until it is rolled. */}}
{{- $annotations := dict "vltava/server.properties" (include "vltava.properties" .) "vltava/scripts-checksum" ((.Files.Glob "scripts/*").AsConfig | sha256sum) }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $setName | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "vltava.labels" . | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
  annotations:
    vltava/cluster-id: {{ include "vltava.clusterId" . | quote }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ int $pool.replicas }}
  # No pod is ready before a majority of the controllers runs. Updates still go one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (dict) $selector (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations: {{- merge $annotations (.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ $name | quote }}
      # A Service named kafka or vltava would set variables that look like configuration.
      enableServiceLinks: false
      # The preStop hook counts against it. The rest is for its last check and the controlled shutdown.
      terminationGracePeriodSeconds: {{ add .Values.safeToStopTimeoutSeconds 90 }}
      securityContext: {{- toYaml (.Values.podSecurityContext | default dict) | nindent 8 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      {{- with $pool.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $pool.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- if $pool.affinity }}
        {{- toYaml $pool.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- toYaml $pods | nindent 20 }}
        {{- end }}
      {{- if $pool.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml $pool.topologySpreadConstraints | nindent 8 }}
      {{- else if .Values.rack.enabled }}
      topologySpreadConstraints:
        - topologyKey: {{ .Values.rack.topologyKey | quote }}
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{- toYaml $pods | nindent 14 }}
      {{- end }}
      {{- if and $isBroker (or .Values.rack.enabled (include "vltava.discoversAddress" .)) }}
      initContainers:
        - name: discover
          image: {{ quote $image }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/chart/discover.sh]
          env:
            {{- if .Values.rack.enabled }}
            - name: CHART_RACK_LABEL
              value: {{ .Values.rack.topologyKey | quote }}
            - name: CHART_KUBERNETES_NODE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- end }}
            {{- if include "vltava.discoversAddress" . }}
            - name: CHART_POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: CHART_LOAD_BALANCER
              value: $(CHART_POD)-external
            {{- end }}
          securityContext: {{- toYaml (.Values.securityContext | default dict) | nindent 12 }}
          resources: {{- toYaml ($pool.resources | default dict) | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: scripts, mountPath: /chart, readOnly: true}
            - {name: generated, mountPath: /mnt/shared/config}
            - {name: tmp, mountPath: /tmp}
      {{- end }}
      containers:
        - name: vltava
          image: {{ quote $image }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/chart/start.sh]
          env:
            - name: CLUSTER_ID
              value: {{ include "vltava.clusterId" . | quote }}
            - name: CHART_POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: CHART_NAME
              value: {{ quote $name }}
            - name: CHART_DOMAIN
              value: {{ include "vltava.domain" . | quote }}
            - name: CHART_ROLE
              value: {{ $role }}
            - name: CHART_QUORUM
              value: {{ include "vltava.quorum" . }}
            - name: CHART_NODE_PROTOCOL
              value: {{ include "vltava.nodeProtocol" . }}
            - name: CHART_STOP_TIMEOUT
              value: {{ int .Values.safeToStopTimeoutSeconds | quote }}
            {{- if and (($pool.resources).requests).memory (not (($pool.resources).limits).memory) }}
            - name: CHART_MEMORY_REQUEST
              valueFrom: {resourceFieldRef: {resource: requests.memory, divisor: "1"}}
            {{- end }}
            {{- if .Values.auth.nodeSecret }}
            - name: CHART_NODE_SECRET_KEY
              value: {{ .Values.auth.nodeSecretKey | quote }}
            {{- end }}
            {{- if .Values.auth.metricsSecret }}
            - name: CHART_METRICS_TOKEN
              valueFrom: {secretKeyRef: {name: {{ quote .Values.auth.metricsSecret }}, key: token}}
            {{- else if and (ne .Values.auth.type "none") (not .Values.auth.allowAnonymousMetrics) }}
            - name: CHART_METRICS_CLOSED
              value: "true"
            {{- end }}
            {{- if eq $external "NodePort" }}
            - name: CHART_FIRST_NODE_PORT
              value: {{ add .Values.external.nodePort 1 | quote }}
            {{- else if eq $external "LoadBalancer" }}
            - name: CHART_EXTERNAL_PORT
              value: {{ int .Values.external.port | quote }}
            {{- end }}
            {{- if and $isBroker .Values.external.host }}
            - name: CHART_EXTERNAL_HOST
              value: {{ .Values.external.host | quote }}
            {{- else if eq $external "NodePort" }}
            - name: CHART_EXTERNAL_HOST
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            {{- end }}
            {{- if $hasKeyFile }}
            - name: VLTAVA_REMOTE_STORAGE_CREDENTIALS_FILE
              value: /mnt/bucket/credentials.json
            {{- else if $tier.credentialsSecret }}
            - name: VLTAVA_REMOTE_STORAGE_ACCESS_KEY_ID
              valueFrom: {secretKeyRef: {name: {{ quote $tier.credentialsSecret }}, key: accessKeyId}}
            - name: VLTAVA_REMOTE_STORAGE_SECRET_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: {{ quote $tier.credentialsSecret }}, key: secretAccessKey}}
            {{- end }}
            {{- with $tier.encryptionSecret }}
            - name: VLTAVA_REMOTE_STORAGE_ENCRYPTION_KEY
              valueFrom: {secretKeyRef: {name: {{ quote . }}, key: encryptionKey}}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            {{- if $isBroker }}
            - {name: tcp-internal, containerPort: 9091}
            - {name: tcp-client, containerPort: 9092}
            {{- end }}
            {{- if not (and $isBroker $separate) }}
            - {name: tcp-controller, containerPort: 9093}
            {{- end }}
            {{- if ne $external "none" }}
            - {name: tcp-external, containerPort: 9094}
            {{- end }}
            - {name: metrics, containerPort: 9644}
          # /livez responds during log recovery and without a quorum: a restart helps with neither.
          startupProbe:
            httpGet: {path: /livez, port: metrics, scheme: {{ $scheme }}}
            {{- toYaml .Values.startupProbe | nindent 12 }}
          livenessProbe:
            httpGet: {path: /livez, port: metrics, scheme: {{ $scheme }}}
            {{- toYaml .Values.livenessProbe | nindent 12 }}
          readinessProbe:
            {{- if $isBroker }}
            exec: {command: [/chart/ready.sh]}
            {{- else }}
            httpGet: {path: /readyz, port: metrics, scheme: {{ $scheme }}}
            {{- end }}
            {{- toYaml .Values.readinessProbe | nindent 12 }}
          lifecycle:
            preStop:
              exec: {command: [/chart/pre-stop.sh]}
          securityContext: {{- toYaml (.Values.securityContext | default dict) | nindent 12 }}
          resources: {{- toYaml ($pool.resources | default dict) | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: scripts, mountPath: /chart, readOnly: true}
            - {name: properties, mountPath: /mnt/properties, readOnly: true}
            - {name: generated, mountPath: /mnt/shared/config}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /mnt/tls, readOnly: true}
            {{- end }}
            {{- if .Values.auth.nodeSecret }}
            - {name: node-passwords, mountPath: /mnt/node-passwords, readOnly: true}
            {{- end }}
            {{- if $hasUsers }}
            - {name: users, mountPath: /mnt/users, readOnly: true}
            {{- end }}
            {{- if $hasKeyFile }}
            - {name: bucket-credentials, mountPath: /mnt/bucket, readOnly: true}
            {{- end }}
            {{- if $apply.configMap }}
            - {name: apply, mountPath: /mnt/apply, readOnly: true}
            {{- end }}
            {{- range $index, $secret := $apply.secrets }}
            - {name: apply-secret-{{ $index }}, mountPath: {{ print "/mnt/apply-secrets/" $secret | quote }}, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: scripts
          configMap: {name: {{ $name }}-scripts, defaultMode: 365} # 0555
        - name: properties
          downwardAPI:
            items:
              - path: server.properties
                fieldRef: {fieldPath: "metadata.annotations['vltava/server.properties']"}
        # In memory, because it holds the private key and passwords.
        - name: generated
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
        - name: tmp
          emptyDir: {}
        {{- with .Values.tls }}
        {{- if .enabled }}
        - name: tls
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret:
                  name: {{ quote .secret }}
                  items:
                    - {key: {{ quote .certificateKey }}, path: tls.crt}
                    - {key: {{ quote .privateKeyKey }}, path: tls.key}
              - secret:
                  name: {{ .caSecret | default .secret | quote }}
                  items:
                    - {key: {{ quote .caKey }}, path: ca.crt}
        {{- end }}
        {{- end }}
        {{- with .Values.auth.nodeSecret }}
        - name: node-passwords
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
        {{- if $hasUsers }}
        - name: users
          secret: {secretName: {{ quote .Values.auth.usersSecret }}, defaultMode: 288}
        {{- end }}
        {{- if $hasKeyFile }}
        - name: bucket-credentials
          secret: {secretName: {{ quote $tier.credentialsSecret }}, defaultMode: 288}
        {{- end }}
        {{- with $apply.configMap }}
        - name: apply
          configMap: {name: {{ quote . }}}
        {{- end }}
        {{- range $index, $secret := $apply.secrets }}
        - name: apply-secret-{{ $index }}
          secret: {secretName: {{ quote $secret }}, defaultMode: 288}
        {{- end }}
        {{- if not $pool.persistence.enabled }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- if $pool.persistence.enabled }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $pool.persistence.storageClass }}
        storageClassName: {{ ternary "" . (eq . "-") | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ $pool.persistence.size }}
  {{- end }}
{{- if .Values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $setName | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "vltava.labels" . | nindent 4 }}
spec:
  # Not minAvailable, which would block every drain of a single node.
  maxUnavailable: 1
  selector:
    matchLabels: {{- toYaml $pods | nindent 6 }}
{{- end }}
{{- end }}
{{- end }}
