# Adds the listener for Kafka's clients to compose.yaml, at 127.0.0.1:9092, 9093 and 9094:
#   docker compose -f docs/deploy/compose.yaml -f docs/deploy/compose.kafka.yaml up
# With compose.secure.yaml as well, clients use SASL_SSL. For clients in containers, advertise n1:9092, n2:9092 and n3:9092.
x-settings: &settings
  LOGDRIVE_KAFKA__LISTEN: 0.0.0.0:9092
  LOGDRIVE_KAFKA__CREATE_TOPICS: 'true'
  LOGDRIVE_KAFKA__RETENTION_MS: '604800000'
name: logdrive
services:
  n1:
    environment:
      <<: *settings
      LOGDRIVE_KAFKA__ADVERTISE: 127.0.0.1:9092
    ports: ['127.0.0.1:9092:9092']
  n2:
    environment:
      <<: *settings
      LOGDRIVE_KAFKA__ADVERTISE: 127.0.0.1:9093
    ports: ['127.0.0.1:9093:9092']
  n3:
    environment:
      <<: *settings
      LOGDRIVE_KAFKA__ADVERTISE: 127.0.0.1:9094
    ports: ['127.0.0.1:9094:9092']
