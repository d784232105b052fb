#!/bin/sh
# Appends and reads with curl alone.
set -eu
node=http://${LOGDRIVE_SERVER:-127.0.0.1:4437}
curl() { command curl --silent --show-error --fail-with-body "$@"; }

# 409 TOPIC_EXISTS when it was created before.
curl "$node/v1/topics" -H 'content-type: application/json' \
  -d '{"name": "greetings", "retention": {"maxAgeMs": 604800000}}' || true

# One record: the body as it is.
curl "$node/v1/topics/greetings/records" -H 'content-type: text/plain' -d 'hello'

# Many records: one JSON object a line.
printf '{"key": "a", "value": "one"}\n{"key": "b", "value": "two"}\n' |
  curl "$node/v1/topics/greetings/records" -H 'content-type: application/x-ndjson' --data-binary @-

# Everything that was acknowledged before, one JSON object a line.
curl "$node/v1/topics/greetings/records" -H 'accept: application/x-ndjson'

# New records as they come, for two seconds.
curl "$node/v1/topics/greetings/records?offset=latest&until=$(($(date +%s) + 2))000" -H 'accept: text/event-stream'
