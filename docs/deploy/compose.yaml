# Three nodes for a trial, without TLS and tokens. Only programs on this machine reach them, at 127.0.0.1:4437, 4447 and 4457.
#   docker build -f docs/deploy/Dockerfile -t logdrive:trial .
#   docker compose -f docs/deploy/compose.yaml up
# For clients in containers, leave out LOGDRIVE_ADVERTISE.
x-node: &node
  image: logdrive:trial
  init: true # Node.js ignores signals while it starts as the first process
  restart: unless-stopped
  stop_grace_period: 40s
x-settings: &settings
  LOGDRIVE_LISTEN: 0.0.0.0:4437
  LOGDRIVE_PEER_LISTEN: 0.0.0.0:4438
  LOGDRIVE_PEERS: n1=n1:4438,n2=n2:4438,n3=n3:4438
  LOGDRIVE_BOOTSTRAP: 'true'
  LOGDRIVE_INSECURE: 'true'
  # LOGDRIVE_WAL__PACK_AFTER_MS: 10m # compresses old segments
name: logdrive
services:
  n1:
    volumes: [n1:/data]
    environment:
      <<: *settings
      LOGDRIVE_NODE_ID: n1
      LOGDRIVE_ADVERTISE: 127.0.0.1:4437
    ports: ['127.0.0.1:4437:4437']
    <<: *node
  n2:
    volumes: [n2:/data]
    environment:
      <<: *settings
      LOGDRIVE_NODE_ID: n2
      LOGDRIVE_ADVERTISE: 127.0.0.1:4447
    ports: ['127.0.0.1:4447:4437']
    <<: *node
  n3:
    volumes: [n3:/data]
    environment:
      <<: *settings
      LOGDRIVE_NODE_ID: n3
      LOGDRIVE_ADVERTISE: 127.0.0.1:4457
    ports: ['127.0.0.1:4457:4437']
    <<: *node
volumes:
  n1: {}
  n2: {}
  n3: {}
