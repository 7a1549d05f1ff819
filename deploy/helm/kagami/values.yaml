# README.md has examples of these values. Secrets are only named here: create them before you install.
# A key without a value keeps its default. Only in `resources` and `labels` does it remove the default.

# Required. Make it once with `kagami storage random-uuid`, and never change it.
clusterId: ""

image:
  # Required, and without a tag. There is no public image: scripts/image.sh builds one.
  repository: ""
  # Empty means the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# For how long the DNS of your Kubernetes caches an answer. A node becomes ready 5 s later than that at the earliest, so
# that its new address is known before the next pod stops. For that long, safe stops and preferred elections do
# not rely on a new broker either (broker.address.cache.ms). 0 turns both waits off.
dnsCacheSeconds: 30

# For all objects and pods of the release.
commonLabels: {}

# Run all pods with the user and group 9092. Turn this off on OpenShift, which assigns these ids itself.
fixedUser: true
# Fields for all pods, and for all containers. Each wins over the chart's field of the same name.
podSecurityContext: {}
containerSecurityContext: {}

controller:
  # An odd number. The node ids begin at 101.
  replicas: 3
  # Kubernetes does not let an upgrade change these. An empty className means the default storage class.
  storage: {size: 5Gi, className: ""}
  # Further keys of the properties file. They win over the chart's defaults.
  config: {}
  # A Secret whose key secret.properties has keys with passwords. They win over `config`.
  configSecret: ""
  # How long a pod goes on serving after SIGTERM, until its stop is safe. The grace period is 30 s longer.
  stopWaitSeconds: 600
  resources:
    requests: {cpu: 250m, memory: 256Mi}
  # Keep a pod pending rather than put it on a machine that has another pod of its role.
  onePerMachine: false
  # Without an entry, the pods are spread evenly over machines. They share machines if there are too few.
  topologySpreadConstraints: []
  affinity: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  # Further entries of env, volumes and volumeMounts, as in a pod's spec.
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

broker:
  # At most 100. The node ids begin at 1.
  replicas: 3
  storage: {size: 100Gi, className: ""}
  config: {}
  configSecret: ""
  stopWaitSeconds: 600
  # A label of the pod that gives broker.rack, such as topology.kubernetes.io/zone. The chart does not set the label.
  # A broker whose pod lacks it starts without a rack, so check `kagami broker list`.
  rackLabel: ""
  # An existing ServiceAccount, for example one that has an AWS role. Empty means the namespace's default.
  serviceAccountName: ""
  # Ports that are open only while this cluster is production (docs/outage/applications.md).
  bootstrapListener:
    # The mirror that decides. Empty means no such ports.
    mirror: ""
    # The id of the cluster that is production at first.
    firstClusterId: ""
  resources:
    requests: {cpu: "1", memory: 2Gi}
  onePerMachine: false
  topologySpreadConstraints: []
  affinity: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

# One Service for each broker, for the other site and for clients outside Kubernetes.
external:
  enabled: false
  # Permit these Services without tls.enabled. Whoever reaches them can then read and change everything.
  allowPlaintext: false
  # HOST:PORT, where {id} stands for the node id. PORT is the Service's port, and with NodePort also the node port.
  address: ""
  # LoadBalancer, NodePort or ClusterIP.
  type: LoadBalancer
  # The port of the bootstrap listener at the same host. It may contain {id}.
  bootstrapPort: "9095"
  # The port for clients with certificates (auth.clientCaSecret) at the same host. It may contain {id}.
  certificatePort: "9097"
  # For each Service. The values may contain {id}.
  annotations: {}
  loadBalancerSourceRanges: []

tls:
  enabled: false
  # Secrets with ca.pem, and with the files of `kagami certificate`: controller-ID.pem, broker-ID.pem and admin.pem.
  # An empty name means RELEASE-controller-tls, RELEASE-broker-tls or RELEASE-admin-tls.
  controllerSecret: ""
  brokerSecret: ""
  adminSecret: ""
  # Use Secrets with tls.crt, tls.key and ca.crt instead, as cert-manager writes them.
  # Each node then has its own Secret, whose name is that of its role followed by -ID.
  secretPerNode: false

# These need tls.enabled.
auth:
  # Turns SCRAM-SHA-512 on for clients. The key `users` has the first users, as for --add-scram-file.
  usersSecret: ""
  # Refuses whatever no ACL allows. Without SCRAM, clients then need certificates.
  acls: false
  # Beside User:CN=admin and the brokers.
  superUsers: []
  # A Secret whose key ca.pem has the CAs of your clients' certificates. They open the port 9096, and no other.
  clientCaSecret: ""
  # The ssl.principal.mapping.rules of that port.
  mappingRules: DEFAULT
  # A Secret whose key sasl.properties has the brokers' keys for PLAIN and OAUTHBEARER. It needs usersSecret.
  saslSecret: ""

masterKeys:
  # A Secret whose key master.keys is the file of `kagami master-key new`.
  secret: ""

# Object storage for the history of topics (docs/cluster/tiering.md).
tiering:
  # s3://BUCKET/PREFIX. Empty means no tiering. It cannot change after the first topic is tiered.
  url: ""
  # https://HOST:PORT. Empty means Amazon S3.
  endpoint: ""
  # Empty means us-east-1.
  region: ""
  # A Secret whose key store.properties sets remote.log.store.access.key.id and remote.log.store.secret.access.key.
  credentialsSecret: ""
  # Authenticate with the pod's AWS identity instead. See broker.serviceAccountName.
  machineIdentity: false
  # A Secret whose key ca.pem has the private CA of the endpoint.
  caSecret: ""
  # Send a checksum with each upload. A bucket with Object Lock needs that (docs/backup/stores.md).
  checksum: false
  # AES256, aws:kms or aws:kms:dsse, if the bucket's policy demands that header. Empty means the bucket's default.
  encryption: ""
  # The KMS key, spelt as in the bucket's policy. It needs the encryption aws:kms or aws:kms:dsse.
  kmsKeyId: ""
  # Tier each new topic and each new copy, unless it is compacted. Existing topics stay as they are.
  newTopics: false
  # Only while you rebuild a lost cluster from the bucket (see README.md). Empty controllers do not start a
  # new cluster. The controllers get the store's keys, and mirrors.file is not applied.
  rebuild: false

# A bucket at a third place, for mirrors with mirror.automatic.failover (docs/two-sites/rpo-0.md).
witness:
  # s3://BUCKET/PREFIX, the same at both sites. Empty means no witness.
  url: ""
  # A Secret whose key witness.properties sets witness.store.access.key.id and witness.store.secret.access.key.
  credentialsSecret: ""
  # The other values mean the same as below `tiering`.
  endpoint: ""
  region: ""
  machineIdentity: false
  caSecret: ""
  checksum: false
  encryption: ""
  kmsKeyId: ""

mirrors:
  # The TOML text for `kagami mirror apply`. A Job applies it after each install and upgrade.
  file: ""
  # A Secret with NAME.properties for each source. The Job and the console see its files in /etc/kagami/clusters.
  sourcesSecret: ""
  # Apply the file even if a check of a source fails.
  force: false

# The Jobs for mirrors, backups and the check before an upgrade.
jobs:
  # Refuse an upgrade that would remove a broker that may have records, or a controller that votes.
  shrinkCheck: true
  resources:
    requests: {cpu: 50m, memory: 64Mi}
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}
  podLabels: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

console:
  enabled: false
  readOnly: true
  # Further clusters to show, from mirrors.sourcesSecret.
  clusters: []
  # Visitors use their own SCRAM users, in place of passwordSecret. The console then shows only `clusters`.
  signIn: false
  # Without these three, only `kubectl port-forward` reaches the console. With them, it gets a Service.
  # The first Secret has tls.crt and tls.key, and the second has the key `password`.
  tlsSecret: ""
  passwordSecret: ""
  hosts: []
  resources:
    requests: {cpu: 50m, memory: 64Mi}
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}
  podLabels: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

backup:
  enabled: false
  schedule: "0 * * * *"
  # An existing PersistentVolumeClaim. It gets the file RELEASE.snapshot.
  claim: ""

# The first two need the Prometheus Operator. Use `labels` to match its selectors.
monitoring:
  podMonitor: {enabled: false, labels: {}}
  alerts: {enabled: false, labels: {}}
  # A ConfigMap with the label by which Grafana's sidecar finds dashboards.
  dashboard: {enabled: false, labels: {grafana_dashboard: "1"}}
