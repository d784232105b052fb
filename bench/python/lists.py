"""Sends lists of keyed records or jobs for the scenario `paths`, and prints their time as JSON."""

import json
import sys
import time

import logdrive

VALUE = {"note": "x" * 400}


def main() -> None:
    server, topic, call, lists, size = sys.argv[1:]
    keys = [f"customer-{at}" for at in range(int(size))]
    with logdrive.Client(server, request_timeout_ms=60_000) as client:
        started, cpu_started = time.perf_counter(), time.process_time()
        for _ in range(int(lists)):
            if call == "append":
                client.append_batch(topic, [logdrive.NewRecord(VALUE, key=key) for key in keys])
            else:
                client.enqueue_batch(topic, [logdrive.NewJob(VALUE, key=key) for key in keys])
        print(json.dumps({"seconds": time.perf_counter() - started, "cpuSeconds": time.process_time() - cpu_started}))


if __name__ == "__main__":
    main()
