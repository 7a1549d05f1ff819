clusterId: q1Sh-9_ISia_zwGINzRvyQ
image: {repository: registry.example.org/kagami}
controller: {replicas: 1}
broker: {replicas: 1}
