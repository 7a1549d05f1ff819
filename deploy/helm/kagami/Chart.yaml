apiVersion: v2
name: kagami
description: Kafka-protocol brokers with built-in mirroring
type: application
version: 0.8.0
appVersion: "0.8.0"
# The first version in which ordinals.start and the label apps.kubernetes.io/pod-index are both stable.
kubeVersion: ">=1.32.0-0"
