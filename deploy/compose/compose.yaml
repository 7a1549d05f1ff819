# A trial: Apache Kafka (paris), a Kagami standby (berlin), and MinIO for its backup. See docs/run/containers.md.
# First build the image, in the root of the source tree: docker build --file Containerfile --tag kagami .
name: kagami-trial

x-image: &image
  image: kagami
  pull_policy: never

x-command: &command
  <<: *image
  init: true
  working_dir: /var/lib/kagami
  environment:
    KAGAMI_CLUSTERS: /var/lib/kagami/clusters
  volumes: ["files:/var/lib/kagami", "./standby:/standby:ro,z"]

x-node: &node
  <<: *image
  depends_on:
    render: {condition: service_completed_successfully}
    minio: {condition: service_healthy}

services:
  kafka:
    image: apache/kafka:4.4.0
    ports: ["127.0.0.1:29092:29092"]
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: NETWORK://:9092,CONTROLLER://localhost:9093,HOST://:29092
      KAFKA_ADVERTISED_LISTENERS: NETWORK://kafka:9092,HOST://127.0.0.1:29092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: NETWORK:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: NETWORK
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
      KAFKA_LOG_DIRS: /var/lib/kafka/data
    volumes: ["kafka:/var/lib/kafka/data"]
    healthcheck: {test: [CMD, bash, -c, "</dev/tcp/127.0.0.1/9092"], interval: 2s, retries: 90}

  minio:
    image: ${MINIO_IMAGE:-minio/minio:RELEASE.2025-01-20T14-49-07Z}
    # MinIO takes each folder for a bucket.
    entrypoint: [sh, -c, "mkdir -p /data/kafka-backup && exec minio server /data"]
    environment:
      MINIO_ROOT_USER: trial
      MINIO_ROOT_PASSWORD: only-for-a-trial
      MINIO_UPDATE: "off"
    volumes: ["minio:/data"]
    healthcheck: {test: [CMD, bash, -c, "</dev/tcp/127.0.0.1/9000"], interval: 2s, retries: 90}

  # Makes the certificates, the keys and the nodes' configs. A second run keeps them.
  render:
    <<: *command
    command: [sh, -c, "cp /standby/*.toml /standby/*.properties . && kagami standby render berlin.toml"]

  controller:
    <<: *node
    command: [sh, /standby/node.sh, controller, "101"]
    volumes: ["controller:/var/lib/kagami", "files:/files:ro", "./standby:/standby:ro,z"]

  broker:
    <<: *node
    command: [sh, /standby/node.sh, broker, "1"]
    volumes: ["broker:/var/lib/kagami", "files:/files:ro", "./standby:/standby:ro,z"]

  # Creates the mirror.
  connect:
    <<: *command
    command: [kagami, standby, connect, berlin.toml, --yes]
    depends_on:
      kafka: {condition: service_healthy}
      controller: {condition: service_started}
      broker: {condition: service_started}

  # For `docker compose run --rm kagami ...`. It depends on nothing, so that it does not start a stopped Kafka.
  kagami:
    <<: *command
    entrypoint: [kagami]
    profiles: [command]

volumes: {kafka: {}, minio: {}, files: {}, controller: {}, broker: {}}
