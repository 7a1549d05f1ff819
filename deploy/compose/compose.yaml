# A trial: Apache Kafka (paris), a Kagami standby (berlin), and SeaweedFS for its backup.
# See docs/standby/containers.md.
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
    store: {condition: service_healthy}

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

  store:
    image: chrislusf/seaweedfs:4.18
    # The loop creates the bucket. The servers behind S3 ask for no credentials, so they stay on loopback.
    entrypoint:
      - sh
      - -c
      - |
        until echo s3.bucket.list | weed shell -master=127.0.0.1:9333 | grep kafka-backup; do
          sleep 1
          echo s3.bucket.create -name kafka-backup | weed shell -master=127.0.0.1:9333
        done &
        exec weed server -dir=/data -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.peers=none -master.telemetry=false \
          -master.volumeSizeLimitMB=256 -volume.max=32 -volume.minFreeSpace=0 -volume.preStopSeconds=0 \
          -s3 -s3.ip.bind=0.0.0.0 -s3.port.iceberg=0
    environment:
      AWS_ACCESS_KEY_ID: trial
      AWS_SECRET_ACCESS_KEY: only-for-a-trial
    volumes: ["store:/data"]
    # The store is healthy when S3 answers and the bucket exists.
    healthcheck:
      test: [CMD, curl, -fsS, --head, --fail-early, "127.0.0.1:8333/healthz", "127.0.0.1:8888/buckets/kafka-backup/"]
      interval: 2s
      retries: 90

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

volumes: {kafka: {}, store: {}, files: {}, controller: {}, broker: {}}
