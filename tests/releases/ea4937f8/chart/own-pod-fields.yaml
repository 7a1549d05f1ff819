clusterId: q1Sh-9_ISia_zwGINzRvyQ
image: {repository: registry.example.org/kagami}
commonLabels: {site: berlin, app.kubernetes.io/name: other}
fixedUser: false
podSecurityContext: {supplementalGroups: [5]}
containerSecurityContext: {readOnlyRootFilesystem: false}
controller: &own
  podLabels: {team: streams}
  podAnnotations: {example.org/mesh: "off"}
  extraEnv: [{name: KRB5_CONFIG, value: /etc/kagami/kerberos/krb5.conf}]
  extraVolumes: [{name: kerberos, secret: {secretName: kerberos}}, {name: tmp, emptyDir: {medium: Memory}}]
  extraVolumeMounts: [{name: kerberos, mountPath: /etc/kagami/kerberos, readOnly: true}, {name: tmp, mountPath: /tmp}]
broker: *own
jobs: *own
console: *own
