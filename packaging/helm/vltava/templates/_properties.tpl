{{/* A value of .Values.config as text. Helm reads all numbers as floats, and would print 1e+06. */}}
{{- define "vltava.text" -}}
{{- if kindIs "slice" . -}}
  {{- range $index, $item := . }}{{ if $index }},{{ end }}{{ include "vltava.text" $item }}{{ end -}}
{{- else if kindIs "string" . -}}
  {{- . -}}
{{- else -}}
  {{- toJson . -}}
{{- end -}}
{{- end }}

{{/* The part of server.properties that all nodes share. scripts/start.sh adds the rest. */}}
{{- define "vltava.properties" -}}
{{- $name := include "vltava.name" . -}}
{{- $separate := eq .Values.roles "separate" -}}
{{- $keys := dict -}}
{{- range $key, $value := .Values.config -}}
  {{- if not (kindIs "invalid" $value) }}{{ $_ := set $keys $key $value }}{{ end -}}
{{- end -}}

{{- $voters := list -}}
{{- range until (int .Values.controller.replicas) -}}
  {{- $pod := printf "%s%s-%d" $name (ternary "-controller" "" $separate) . -}}
  {{- $id := add . (ternary 1000 0 $separate) -}}
  {{- $voters = append $voters (printf "%d@%s.%s:9093" $id $pod (include "vltava.domain" $)) -}}
{{- end -}}
{{- $node := include "vltava.nodeProtocol" . -}}
{{- $client := include "vltava.clientProtocol" . -}}
{{- $clientListeners := ternary (list "client") (list "client" "external") (eq .Values.external.type "none") -}}
{{- $protocols := list (print "CONTROLLER:" $node) (print "INTERNAL:" $node) -}}
{{- range $clientListeners }}{{ $protocols = append $protocols (print (upper .) ":" $client) }}{{ end -}}
{{- $_ := set $keys "controller.quorum.voters" $voters -}}
{{- $_ := set $keys "controller.listener.names" "CONTROLLER" -}}
{{- $_ := set $keys "inter.broker.listener.name" "INTERNAL" -}}
{{- $_ := set $keys "listener.security.protocol.map" $protocols -}}
{{- $_ := set $keys "vltava.http.listener" (ternary "https://:9644" ":9644" .Values.tls.enabled) -}}
{{- if (.Values.schemaRegistry).enabled -}}
  {{- $_ := set $keys "vltava.registry.listener" (ternary "https://:8081" ":8081" .Values.tls.enabled) -}}
{{- end -}}
{{- /* A subdirectory, because the root of a volume may hold lost+found. */ -}}
{{- $_ := set $keys "log.dirs" "/var/lib/kafka/data/kafka" -}}

{{- if .Values.tls.enabled -}}
  {{- $_ := set $keys "ssl.keystore.type" "PEM" -}}
  {{- $_ := set $keys "ssl.keystore.location" "/mnt/shared/config/keystore.pem" -}}
  {{- $_ := set $keys "ssl.truststore.type" "PEM" -}}
  {{- $_ := set $keys "ssl.truststore.location" "/mnt/tls/ca.crt" -}}
{{- end -}}
{{- range list "internal" "controller" -}}
  {{- if eq $node "SSL" -}}
    {{- $_ := set $keys (printf "listener.name.%s.ssl.client.auth" .) "required" -}}
  {{- else if hasPrefix "SASL" $node -}}
    {{- /* Not SCRAM: its credentials are in the metadata, which a node needs them to fetch. */ -}}
    {{- $_ := set $keys (printf "listener.name.%s.sasl.enabled.mechanisms" .) "PLAIN" -}}
    {{- $_ := set $keys "sasl.mechanism.inter.broker.protocol" "PLAIN" -}}
    {{- $_ := set $keys "sasl.mechanism.controller.protocol" "PLAIN" -}}
  {{- end -}}
{{- end -}}
{{- range $listener := $clientListeners -}}
  {{- if eq $.Values.auth.type "mtls" -}}
    {{- $_ := set $keys (printf "listener.name.%s.ssl.client.auth" $listener) "required" -}}
  {{- else if eq $.Values.auth.type "scram" -}}
    {{- $mechanisms := list "SCRAM-SHA-512" "SCRAM-SHA-256" -}}
    {{- $_ := set $keys (printf "listener.name.%s.sasl.enabled.mechanisms" $listener) $mechanisms -}}
    {{- range $mechanisms -}}
      {{- $key := printf "listener.name.%s.%s.sasl.jaas.config" $listener (lower .) -}}
      {{- $_ := set $keys $key "org.apache.kafka.common.security.scram.ScramLoginModule required;" -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range $key, $value := pick (.Values.tieredStorage | default dict) "url" "endpoint" "region" -}}
  {{- if $value }}{{ $_ := set $keys (print "vltava.remote.storage." $key) $value }}{{ end -}}
{{- end -}}
{{- if .Values.acls.enabled -}}
  {{- $_ := set $keys "authorizer.class.name" "org.apache.kafka.metadata.authorizer.StandardAuthorizer" -}}
  {{- $_ := set $keys "super.users" (join ";" .Values.acls.superUsers) -}}
{{- end -}}

{{- range $key, $value := $keys -}}
{{ $key }}={{ include "vltava.text" $value | replace "\\" "\\\\" | replace "\n" "\\n" | replace "\r" "\\r" }}
{{ end -}}
{{- end }}
