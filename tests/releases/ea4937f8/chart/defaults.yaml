clusterId: q1Sh-9_ISia_zwGINzRvyQ
image: {repository: registry.example.org/kagami}
