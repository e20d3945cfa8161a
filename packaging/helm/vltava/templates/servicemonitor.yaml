{{- if .Values.serviceMonitor.enabled }}
{{- $name := include "vltava.name" . }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ quote $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (dict) .Values.serviceMonitor.labels (include "vltava.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  # job="vltava"
  jobLabel: app.kubernetes.io/name
  # The headless Service has controllers and unready pods too.
  selector:
    matchLabels:
      {{- include "vltava.selector" . | nindent 6 }}
      app.kubernetes.io/component: headless
  endpoints:
    - port: metrics
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      {{- with .Values.auth.metricsSecret }}
      authorization:
        credentials: {name: {{ quote . }}, key: token}
      {{- end }}
      {{- with .Values.tls }}
      {{- if .enabled }}
      scheme: https
      tlsConfig:
        # Prometheus connects by IP address. All pods have the same certificate.
        serverName: {{ $name }}-0.{{ include "vltava.domain" $ }}
        ca:
          secret: {name: {{ .caSecret | default .secret | quote }}, key: {{ quote .caKey }}}
      {{- end }}
      {{- end }}
{{- end }}
