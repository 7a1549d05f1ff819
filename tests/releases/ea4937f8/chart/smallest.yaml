clusterId: q1Sh-9_ISia_zwGINzRvyQ
image: {repository: "registry.example.org:5000/kagami"}
controller: {replicas: 1}
broker: {replicas: 1, onePerMachine: true}
external: {enabled: true, allowPlaintext: true, address: "berlin-{id}.example.org:9094"}
