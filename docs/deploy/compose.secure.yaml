# Adds TLS and tokens to compose.yaml:
#   docker compose -f docs/deploy/compose.yaml -f docs/deploy/compose.secure.yaml up --detach
# When the nodes are healthy, create the first user, and fetch the certificate that clients need:
#   docker exec logdrive-n1-1 logdrive user add alice --admin
#   docker cp logdrive-n1-1:/tls/ca.crt .
#   export LOGDRIVE_SERVER=https://127.0.0.1:4437 LOGDRIVE_CA=ca.crt LOGDRIVE_TOKEN=ld_...
#   echo hello | npx logdrive produce greetings --create
x-node: &node
  volumes: [tls:/tls:ro]
  environment:
    LOGDRIVE_INSECURE: 'false'
    LOGDRIVE_TLS__DIR: /tls/nodes
  depends_on:
    certificates:
      condition: service_completed_successfully
name: logdrive
services:
  # At the first start it makes one certificate for all nodes. The key of the CA stays in a volume that no node mounts.
  certificates:
    image: logdrive:trial
    volumes: [ca:/ca, tls:/data]
    command:
      - |
        set -e
        if [ -e /data/ca.key ]; then cp -R /data/. /ca && rm /data/ca.key; fi # left there by version 0.3.0
        test -e /ca/nodes || logdrive cert create nodes=n1,n2,n3 --out /ca
        cp -R /ca/nodes /ca/ca.crt /data
    entrypoint: [sh, -c]
  n1: *node
  n2: *node
  n3: *node
volumes:
  ca: {}
  tls: {}
