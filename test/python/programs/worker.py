"""A worker for the tests: worker.py TOPIC threads|START_METHOD. A job's value says what its handler does."""

import ctypes
import multiprocessing
import os
import sys
import time
from concurrent.futures import ProcessPoolExecutor

import logdrive


def report(event, job):
    os.write(sys.stdout.fileno(), f"{event} {job.offset} {job.deliveries}\n".encode())


def handle(job):
    report("began", job)
    match job.value:
        case {"hold_gil": seconds}:
            # Unlike CDLL, PyDLL keeps the GIL during the call.
            ctypes.PyDLL(None).sleep(seconds)
        case {"wait_for": path}:
            while not os.access(path, os.F_OK):
                time.sleep(0.01)
        case "raise":
            raise KeyError("in the child")
        case "crash":
            os._exit(1)
    report("ended", job)
    job.progress(1)
    return job.value


if __name__ == "__main__":
    topic, mode = sys.argv[1:]
    executor = None if mode == "threads" else ProcessPoolExecutor(1, multiprocessing.get_context(mode))
    with logdrive.Client(os.environ["LOGDRIVE_SERVER"]) as client:
        client.work(topic, "jobs", handle, concurrency=1, executor=executor)
