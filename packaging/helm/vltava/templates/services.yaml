{{- $name := include "vltava.name" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "vltava.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "vltava.selector" . | nindent 4 }}
    app.kubernetes.io/component: broker
  ports:
    - {name: tcp-client, port: 9092, targetPort: tcp-client}
    {{- if (.Values.schemaRegistry).enabled }}
    - {name: registry, port: 8081}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-headless
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "vltava.labels" . | nindent 4 }}
    app.kubernetes.io/component: headless
spec:
  clusterIP: None
  # Nodes need each other's names to become ready, and while they stop.
  publishNotReadyAddresses: true
  selector: {{- include "vltava.selector" . | nindent 4 }}
  ports:
    - {name: tcp-internal, port: 9091}
    - {name: tcp-client, port: 9092}
    - {name: tcp-controller, port: 9093}
    - {name: metrics, port: 9644}
{{- with .Values.external }}
{{- if ne .type "none" }}
{{- $external := . }}
{{- /* -1 is the bootstrap Service. */}}
{{- range $id := untilStep -1 (int $.Values.broker.replicas) 1 }}
{{- $isBroker := ge $id 0 }}
{{- $base := ternary (printf "%s-%d" $name $id) $name $isBroker }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $base }}-external
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "vltava.labels" $ | nindent 4 }}
  {{- with ternary $external.brokerAnnotations $external.bootstrapAnnotations $isBroker }}
  annotations:
    {{- range $key, $value := . }}
    {{ quote $key }}: {{ ternary (replace "{id}" (toString $id) $value) $value $isBroker | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $external.type }}
  externalTrafficPolicy: {{ $external.externalTrafficPolicy }}
  {{- if eq $external.type "LoadBalancer" }}
  {{- with $external.loadBalancerClass }}
  loadBalancerClass: {{ quote . }}
  {{- end }}
  {{- with $external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
  {{- if $isBroker }}
  # A broker leads partitions while it catches up on others, and while it waits to stop.
  publishNotReadyAddresses: true
  {{- end }}
  selector:
    {{- include "vltava.selector" $ | nindent 4 }}
    app.kubernetes.io/component: broker
    {{- if $isBroker }}
    statefulset.kubernetes.io/pod-name: {{ $base }}
    {{- end }}
  ports:
    - name: tcp-external
      port: {{ int $external.port }}
      targetPort: tcp-external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.nodePort 1 $id }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
