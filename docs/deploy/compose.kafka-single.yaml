# One node in place of a Kafka container, without TLS and tokens.
# Kafka's clients use logdrive:9092 in containers of this project, and 127.0.0.1:9092 on this machine.
#   docker build -f docs/deploy/Dockerfile -t logdrive:trial .
#   docker compose -f docs/deploy/compose.kafka-single.yaml up
name: logdrive-single
services:
  logdrive:
    image: logdrive:trial
    volumes: [data:/data]
    environment:
      LOGDRIVE_NODE_ID: n1
      LOGDRIVE_LISTEN: 0.0.0.0:4437
      LOGDRIVE_ADVERTISE: 127.0.0.1:4437
      LOGDRIVE_BOOTSTRAP: 'true'
      LOGDRIVE_INSECURE: 'true'
      LOGDRIVE_KAFKA__LISTEN: 0.0.0.0:9092
      LOGDRIVE_KAFKA__ADVERTISE: logdrive:9092
      LOGDRIVE_KAFKA__SHARED_LISTEN: 0.0.0.0:19092
      LOGDRIVE_KAFKA__SHARED_ADVERTISE: 127.0.0.1:9092
      LOGDRIVE_KAFKA__CREATE_TOPICS: 'true'
      LOGDRIVE_KAFKA__RETENTION_MS: '604800000'
    ports: ['127.0.0.1:4437:4437', '127.0.0.1:9092:19092']
    restart: unless-stopped
    init: true # Node.js ignores signals while it starts as the first process
    stop_grace_period: 40s
volumes:
  data: {}
