"""The Python half of test_cluster.py: shared_queue.py TOPIC work|hang"""

import os
import sys
import time

import logdrive

topic, mode = sys.argv[1:]


def handle(job):
    os.write(sys.stdout.fileno(), f"{job.value}\n".encode())
    time.sleep(600 if mode == "hang" else 0.02)


with logdrive.Client(os.environ["LOGDRIVE_SERVER"]) as client:
    client.work(topic, "jobs", handle, concurrency=2)
