# docs/kubernetes.md describes these values.

# The base of all object names. The default is RELEASE-vltava.
fullnameOverride: ""
clusterDomain: cluster.local
# The Kafka cluster id. The default is derived from the namespace and the name.
clusterId: ""

image:
  # The default target of the Dockerfile: the chart needs bash and curl.
  repository: vltava
  # The default is the chart's appVersion.
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# combined: the first controller.replicas brokers are also the controllers.
# separate: the controllers have their own StatefulSet.
# Fixed at the installation, as is controller.replicas.
roles: combined

broker:
  replicas: 3
  # Confirms that the brokers that an upgrade removes hold no partitions.
  allowScaleDown: false
  persistence:
    enabled: true
    size: 20Gi
    # "" is the default class, and "-" is no class.
    storageClass: ""
  # The memory budget is half of the limit, or else of the request.
  resources:
    requests: {cpu: 250m, memory: 512Mi}
  nodeSelector: {}
  tolerations: []
  # Replaces the default, which prefers a different Kubernetes node for each pod.
  affinity: {}
  topologySpreadConstraints: []

controller:
  replicas: 3
  # The rest applies only with roles=separate.
  persistence:
    enabled: true
    size: 5Gi
    storageClass: ""
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []

# More lines of server.properties for all nodes, such as `num.partitions: 6`.
config: {}

rack:
  # Sets broker.rack from a label of the Kubernetes node, and spreads the pods over its values.
  enabled: false
  topologyKey: topology.kubernetes.io/zone

tls:
  # TLS on all listeners, including the controllers' and HTTP.
  enabled: false
  # A Secret with PEM files, as cert-manager writes it.
  secret: ""
  certificateKey: tls.crt
  privateKeyKey: tls.key
  # The Secret with the CA certificates. The default is tls.secret.
  caSecret: ""
  caKey: ca.crt

auth:
  # How clients authenticate: none, scram or mtls.
  type: none
  # For scram: a Secret whose keys are user names, and whose values are passwords.
  usersSecret: ""
  # For scram and mtls: a Secret with passwords for connections between nodes.
  # Nodes accept all of its values, and send that of nodeSecretKey.
  nodeSecret: ""
  nodeSecretKey: password
  # Allows scram without TLS, for a network that is encrypted in another way.
  allowWithoutTls: false
  # A Secret whose key `token` is the bearer token for /metrics. Without it, scram and mtls close
  # that path, because it names topics and groups.
  metricsSecret: ""
  # Opens /metrics to every pod instead.
  allowAnonymousMetrics: false

acls:
  enabled: false
  # Principals such as User:admin. The nodes are always super users.
  superUsers: []

external:
  # none, NodePort or LoadBalancer: a bootstrap Service, and a Service for each broker.
  type: none
  # The advertised host; {id} is the broker id. The default is the IP address of the Kubernetes
  # node, or the address of the load balancer.
  host: ""
  # For NodePort: the bootstrap port. Broker N has nodePort + 1 + N. For a new release, choose
  # ports from 30000 to 30085: Kubernetes may already have given a higher one to another Service.
  nodePort: 30090
  # For LoadBalancer.
  port: 9094
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  externalTrafficPolicy: Cluster
  bootstrapAnnotations: {}
  # {id} in a value is the broker id.
  brokerAnnotations: {}

tieredStorage:
  # s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, or file:///DIRECTORY with extraVolumes.
  url: ""
  endpoint: ""
  region: ""
  # A Secret with accessKeyId and secretAccessKey (for Azure: the account's name and key), or for
  # gs:// with credentials.json. The default is the workload identity: see serviceAccount.annotations.
  credentialsSecret: ""
  # A Secret with encryptionKey. Without it, SCRAM users cannot be restored from the bucket.
  encryptionSecret: ""

serviceAccount:
  annotations: {}

# How long a pod waits for `vltava safe-to-stop`. Its termination grace period is 90 s longer.
safeToStopTimeoutSeconds: 600
# Time for DNS caches and clients to learn the new address of a restarted pod.
minReadySeconds: 10

podDisruptionBudget:
  enabled: true

# Topics, users and schemas that the first broker applies before it is ready.
apply:
  # A ConfigMap with files for `vltava apply`.
  configMap: ""
  # The Secrets with the users' passwords.
  secrets: []

# The built-in schema registry, on port 8081 of the brokers' Service.
schemaRegistry:
  enabled: false

serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

startupProbe: {periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 60}
livenessProbe: {periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 6}
readinessProbe: {periodSeconds: 5, timeoutSeconds: 20, failureThreshold: 3}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  # Otherwise each start changes the owner of every segment file.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

priorityClassName: ""
podLabels: {}
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
