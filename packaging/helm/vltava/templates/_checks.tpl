{{/* Rules between values. values.schema.json has those for single values. */}}
{{- define "vltava.checkValues" -}}
{{- $brokers := int .Values.broker.replicas -}}
{{- $controllers := int .Values.controller.replicas -}}
{{- $tls := .Values.tls -}}
{{- $auth := .Values.auth -}}
{{- $external := .Values.external -}}
{{- $tier := .Values.tieredStorage | default dict -}}

{{- if eq (mod $controllers 2) 0 -}}
  {{- fail (printf "controller.replicas=%d tolerates no more failures than %d: use an odd number" $controllers (sub $controllers 1)) -}}
{{- else if and (eq .Values.roles "combined") (gt $controllers $brokers) -}}
  {{- fail (printf "controller.replicas=%d exceeds broker.replicas=%d, but with roles=combined each controller is a broker: lower controller.replicas (1 for a single node), or set roles=separate" $controllers $brokers) -}}

{{- else if and $tls.enabled (not $tls.secret) -}}
  {{- fail "tls.enabled=true needs a certificate: set tls.secret to a Secret with tls.crt, tls.key and ca.crt" -}}
{{- else if and (not $tls.enabled) (or $tls.secret $tls.caSecret) -}}
  {{- fail "tls.secret or tls.caSecret is set, but tls.enabled=false leaves all traffic unencrypted: set tls.enabled=true, or remove them" -}}

{{- else if and $auth.usersSecret (ne $auth.type "scram") -}}
  {{- fail (printf "auth.usersSecret is set, but auth.type=%s checks no passwords: set auth.type=scram, or remove it" $auth.type) -}}
{{- else if and $auth.nodeSecret (eq $auth.type "none") -}}
  {{- fail "auth.nodeSecret is set, but auth.type=none checks no passwords: set auth.type to scram or mtls, or remove it" -}}
{{- else if and (eq $auth.type "mtls") (not $tls.enabled) -}}
  {{- fail "auth.type=mtls needs TLS: set tls.enabled=true and tls.secret" -}}
{{- else if and (eq $auth.type "scram") (not $tls.enabled) (not $auth.allowWithoutTls) -}}
  {{- fail "auth.type=scram without TLS sends the nodes' password unencrypted: set tls.enabled=true and tls.secret, or auth.allowWithoutTls=true" -}}
{{- else if and (ne $auth.type "none") (not $auth.nodeSecret) -}}
  {{- fail (printf "auth.type=%s needs a password for connections between nodes: set auth.nodeSecret to a Secret with the key %q" $auth.type $auth.nodeSecretKey) -}}
{{- else if and (eq $auth.type "scram") (not $auth.usersSecret) -}}
  {{- fail "auth.type=scram needs users: set auth.usersSecret to a Secret whose keys are user names and whose values are passwords" -}}
{{- else if and $auth.usersSecret (eq $auth.usersSecret $auth.nodeSecret) -}}
  {{- fail "auth.usersSecret and auth.nodeSecret are the same Secret, so every user could authenticate as a node: use two Secrets" -}}
{{- else if and $auth.metricsSecret (has $auth.metricsSecret (list $auth.usersSecret $auth.nodeSecret)) -}}
  {{- fail "auth.metricsSecret is also the Secret of the users or the nodes, so its token would be a password: use a Secret of its own" -}}
{{- else if and $auth.metricsSecret $auth.allowAnonymousMetrics -}}
  {{- fail "auth.metricsSecret is set, but auth.allowAnonymousMetrics=true asks for no token: remove one of them" -}}
{{- else if and .Values.serviceMonitor.enabled (ne $auth.type "none") (not $auth.metricsSecret) (not $auth.allowAnonymousMetrics) -}}
  {{- fail (printf "with auth.type=%s, the ServiceMonitor needs a token for /metrics: set auth.metricsSecret to a Secret with the key \"token\", or auth.allowAnonymousMetrics=true to show topic and group names to every pod" $auth.type) -}}

{{- else if and .Values.acls.enabled (eq $auth.type "none") -}}
  {{- fail "acls.enabled=true needs authenticated clients: set auth.type to scram or mtls" -}}
{{- else if and .Values.acls.superUsers (not .Values.acls.enabled) -}}
  {{- fail "acls.superUsers is set, but acls.enabled=false gives every user full access: set acls.enabled=true, or remove it" -}}

{{- else if and $external.loadBalancerSourceRanges (ne $external.type "LoadBalancer") -}}
  {{- fail (printf "external.loadBalancerSourceRanges restricts nothing with external.type=%s: set external.type=LoadBalancer, or remove it" $external.type) -}}
{{- else if and $external.host (eq $external.type "none") -}}
  {{- fail "external.host is set, but external.type=none creates no external listener: set it to NodePort or LoadBalancer" -}}
{{- else if and $external.host (eq $external.type "LoadBalancer") (not (contains "{id}" $external.host)) -}}
  {{- fail (printf "external.host=%s is the same for all brokers, but each has its own load balancer: include {id}, as in kafka-{id}.example.com" $external.host) -}}

{{- else if and (not $tier.url) (or $tier.endpoint $tier.region $tier.credentialsSecret $tier.encryptionSecret) -}}
  {{- fail "tieredStorage has values, but names no bucket: set tieredStorage.url, or remove them" -}}
{{- end -}}

{{- range $key, $_ := .Values.podLabels -}}
  {{- if regexMatch "^(app\\.kubernetes\\.io/(name|instance|component)|vltava/.*)$" $key -}}
    {{- fail (printf "podLabels has %s, by which the chart selects its pods: use another label" $key) -}}
  {{- end -}}
{{- end -}}
{{- range .Values.extraEnv -}}
  {{- if and (regexMatch "^((KAFKA|VLTAVA|CHART)_|CLUSTER_ID)" .name) (ne .name "KAFKA_OPTS") -}}
    {{- fail (printf "extraEnv has %s, which would override the chart's configuration unchecked: set the key in config" .name) -}}
  {{- end -}}
{{- end -}}
{{- include "vltava.checkConfig" . -}}
{{- end }}

{{- define "vltava.checkConfig" -}}
{{- $listener := "(listener\\.name\\.[^.]+\\.)?" -}}
{{- $owners := dict
  "(node|broker)\\.id|process\\.roles|controller\\.quorum\\.(voters|bootstrap\\.servers)" "roles and controller.replicas"
  "(advertised\\.)?listeners|listener\\.security\\.protocol\\.map|controller\\.listener\\.names|inter\\.broker\\.listener\\.name|security\\.inter\\.broker\\.protocol|vltava\\.http\\.listener" "tls, auth and external"
  "log\\.dirs?|metadata\\.log\\.dir" "broker.persistence"
  "broker\\.rack" "rack"
  "vltava\\.remote\\.storage\\.(url|endpoint|region|(secret\\.)?access\\.key.*|credentials\\.file|encryption\\.key)" "tieredStorage"
  "authorizer\\.class\\.name|super\\.users" "acls"
  (print $listener "ssl\\.(keystore|truststore|key)\\..*") "tls"
  (print $listener "(ssl\\.client\\.auth|([^.]+\\.)?sasl\\.(jaas\\.config|enabled\\.mechanisms|mechanism\\..*))|vltava\\.jaas\\..*|vltava\\.http\\.metrics\\.token") "auth" -}}
{{- range $key, $value := .Values.config -}}
  {{- range $pattern, $owner := $owners -}}
    {{- if regexMatch (printf "^(%s)$" $pattern) $key -}}
      {{- fail (printf "config has %s, which the chart sets: remove it, and use the values %s" $key $owner) -}}
    {{- end -}}
  {{- end -}}
  {{- if kindIs "map" $value -}}
    {{- fail (printf "config.%s is a map: write each key with its dots, as in `num.partitions: 6` or --set 'config.num\\.partitions=6'" $key) -}}
  {{- else if and (kindIs "float64" $value) (gt (float64 $value) 9007199254740991.0) -}}
    {{- fail (printf "config has %s with a number that Helm would round: put it in quotes" $key) -}}
  {{- else if and (regexMatch (print "^" $listener "ssl\\.") $key) (not $.Values.tls.enabled) -}}
    {{- fail (printf "config has %s, but tls.enabled=false: set tls.enabled=true, or remove it" $key) -}}
  {{- else if and (regexMatch "(^|\\.)sasl\\." $key) (ne $.Values.auth.type "scram") -}}
    {{- fail (printf "config has %s, but clients use no SASL with auth.type=%s: set auth.type=scram, or remove it" $key $.Values.auth.type) -}}
  {{- else if and (regexMatch "\\.(password|secret|secret\\.key|token|user\\.info|decryption\\.keys)$" $key) (not (contains "${" (toString $value))) -}}
    {{- fail (printf "config has the secret %s, which the pods' annotations would show: put it into a Secret, and refer to that through config.providers" $key) -}}
  {{- else if and (eq $key "allow.everyone.if.no.acl.found") (not $.Values.acls.enabled) -}}
    {{- fail (printf "config has %s, but acls.enabled=false gives every user full access: set acls.enabled=true, or remove it" $key) -}}
  {{- else if and (regexMatch "(replication\\.factor|min\\.insync\\.replicas|min\\.isr)$" $key) (gt (int $value) (int $.Values.broker.replicas)) -}}
    {{- fail (printf "config has %s=%d, which exceeds broker.replicas=%d: lower it, or add brokers" $key (int $value) (int $.Values.broker.replicas)) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/*
Changes that a running cluster would not survive. `helm template` cannot look anything up; there the
API server rejects the first two, because a StatefulSet's selector is immutable.
*/}}
{{- define "vltava.checkUpgrade" -}}
{{- $name := include "vltava.name" . -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- $quorum := get .spec.selector.matchLabels "vltava/quorum" -}}
  {{- $protocol := get .spec.selector.matchLabels "vltava/node-protocol" -}}
  {{- $id := dig "annotations" "vltava/cluster-id" "" .metadata -}}
  {{- if not $quorum -}}
    {{- fail (printf "the StatefulSet %s exists and is not from this chart: use another release name or fullnameOverride" $name) -}}
  {{- else if ne $quorum (include "vltava.quorum" $) -}}
    {{- $old := splitList "-" $quorum -}}
    {{- fail (printf "the quorum is fixed at the installation: keep roles=%s and controller.replicas=%s, or install a new release and mirror the data" (first $old) (last $old)) -}}
  {{- else if ne $protocol (include "vltava.nodeProtocol" $) -}}
    {{- fail (printf "tls.enabled and auth.type change the protocol between nodes from %s to %s, which needs a restart of all pods at once: run `kubectl -n %s delete statefulset --cascade=foreground -l app.kubernetes.io/name=vltava,app.kubernetes.io/instance=%s`, which keeps persistent volumes, and upgrade again" $protocol (include "vltava.nodeProtocol" $) $.Release.Namespace $.Release.Name) -}}
  {{- else if ne $id (include "vltava.clusterId" $) -}}
    {{- fail (printf "the volumes belong to cluster %s: set clusterId=%s" $id $id) -}}
  {{- else if and (lt (int $.Values.broker.replicas) (int .spec.replicas)) (not $.Values.broker.allowScaleDown) -}}
    {{- fail (printf "broker.replicas=%d removes the brokers with ids from %d, and their partitions do not move by themselves: decommission them, then set broker.allowScaleDown=true" (int $.Values.broker.replicas) (int $.Values.broker.replicas)) -}}
  {{- end -}}
{{- end -}}
{{- end }}
