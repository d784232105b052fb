"""The synchronous client as a driver of test_behavior.py."""

import os
import sys
from pathlib import Path

import logdrive


def say(line):
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def token():
    path = Path(os.environ["TOKEN_FILE"])
    if not path.exists():
        say("no token")
    return path.read_text()


def options(command, token):
    # Only an append fails at its time limit. The others use it to leave a hung node.
    limit = {"request_timeout_ms": 60_000} if command == "append" else {}
    return {**limit, "token": token if "TOKEN_FILE" in os.environ else None}


def handle(job):
    say(f"began {job.value['name']}")
    while not Path(job.value.get("waitFor", ".")).exists():
        if job.lost.wait(0.02):
            say(f"lost {job.value['name']}")
            return
    if "errorChars" in job.value:
        raise RuntimeError("x" * job.value["errorChars"])


def main(command, topic, *servers):
    for server in servers:
        with logdrive.Client(server, **options(command, token)) as client:
            if command == "append":
                client.append(topic, server)
            elif command == "follow":
                for record in client.read(topic, follow=True):
                    say(record.value)
            else:
                client.work(topic, "jobs", handle, concurrency=40)


if __name__ == "__main__":
    main(*sys.argv[1:])
