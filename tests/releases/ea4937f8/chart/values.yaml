clusterId: ""
image:
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []
dnsCacheSeconds: 30
commonLabels: {}
fixedUser: true
podSecurityContext: {}
containerSecurityContext: {}
controller:
  replicas: 3
  storage: {size: 5Gi, className: ""}
  config: {}
  configSecret: ""
  stopWaitSeconds: 600
  resources:
    requests: {cpu: 250m, memory: 256Mi}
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
broker:
  replicas: 3
  storage: {size: 100Gi, className: ""}
  config: {}
  configSecret: ""
  stopWaitSeconds: 600
  rackLabel: ""
  serviceAccountName: ""
  bootstrapListener:
    mirror: ""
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
external:
  enabled: false
  allowPlaintext: false
  address: ""
  type: LoadBalancer
  bootstrapPort: "9095"
  certificatePort: "9097"
  annotations: {}
  loadBalancerSourceRanges: []
tls:
  enabled: false
  controllerSecret: ""
  brokerSecret: ""
  adminSecret: ""
  secretPerNode: false
auth:
  usersSecret: ""
  acls: false
  superUsers: []
  clientCaSecret: ""
  mappingRules: DEFAULT
  saslSecret: ""
masterKeys:
  secret: ""
tiering:
  url: ""
  endpoint: ""
  region: ""
  credentialsSecret: ""
  machineIdentity: false
  caSecret: ""
  checksum: false
  encryption: ""
  kmsKeyId: ""
  newTopics: false
  rebuild: false
witness:
  url: ""
  credentialsSecret: ""
  endpoint: ""
  region: ""
  machineIdentity: false
  caSecret: ""
  checksum: false
  encryption: ""
  kmsKeyId: ""
mirrors:
  file: ""
  sourcesSecret: ""
  force: false
jobs:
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
  clusters: []
  signIn: false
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
  claim: ""
monitoring:
  podMonitor: {enabled: false, labels: {}}
  alerts: {enabled: false, labels: {}}
  dashboard: {enabled: false, labels: {grafana_dashboard: "1"}}
