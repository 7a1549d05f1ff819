clusterId: q1Sh-9_ISia_zwGINzRvyQ
image: {repository: registry.example.org/kagami, tag: "1", pullSecrets: [registry]}
controller:
  replicas: 5
  config: {auto.create.topics.enable: false}
  nodeSelector: {pool: kagami}
  tolerations: [{key: pool, operator: Exists}]
  priorityClassName: high
  onePerMachine: true
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: database}}}
broker:
  replicas: 4
  storage: {size: 1Ti, className: fast}
  config: {log.retention.bytes: 107374182400, log.cleaner.min.cleanable.ratio: 0.25}
  configSecret: broker-config
  rackLabel: topology.kubernetes.io/zone
  bootstrapListener: {mirror: dr, firstClusterId: EK9XNJYsTlGES5sKD0sJOQ}
  podLabels: {team: data}
  podAnnotations: {example.org/owner: data}
external:
  enabled: true
  address: berlin-{id}.example.org:9094
  annotations: {external-dns.alpha.kubernetes.io/hostname: "berlin-{id}.example.org"}
  loadBalancerSourceRanges: [192.0.2.0/24]
tls: {enabled: true}
auth: {usersSecret: users, acls: true, superUsers: ["User:operator"]}
masterKeys: {secret: master-keys}
mirrors:
  sourcesSecret: sources
  file: |
    [dr]
    source = "paris"
    topics = ["orders-.*"]
console:
  enabled: true
  clusters: [paris]
  tlsSecret: console-tls
  passwordSecret: console-password
  hosts: [console.example.org]
backup: {enabled: true, claim: backups}
monitoring:
  podMonitor: {enabled: true, labels: {release: prometheus}}
  alerts: {enabled: true}
  dashboard: {enabled: true}
