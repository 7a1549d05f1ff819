clusterId: q1Sh-9_ISia_zwGINzRvyQ
image: {repository: registry.example.org/kagami}
broker:
  bootstrapListener: {mirror: dr}
external: {enabled: true, type: NodePort, address: "nodes.example.org:3100{id}", bootstrapPort: "3200{id}"}
tls: {enabled: true, secretPerNode: true}
auth: {acls: true}
console: {enabled: true}
