"""The FastAPI example of the manual, under uvicorn."""

import contextlib
import json
import re
import socket
import sys
import time
from http.client import HTTPConnection

import pytest

from support.processes import DEADLINE, MANUAL, eventually, output_of, running, save_examples

pytestmark = pytest.mark.extra


def test_the_service_streams_progress_outlasts_its_visitors_and_stops(client, relay, tmp_path):
    save_examples(tmp_path)
    command = re.search(r"^uvicorn .*", MANUAL.read_text(), re.MULTILINE)[0].split()
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        flags = ["--fd", str(listener.fileno()), "--no-access-log"]
        log = stack.enter_context((tmp_path / "log").open("w"))
        options = {"env": {"LOGDRIVE_SERVER": relay.address}, "pass_fds": [listener.fileno()], "stderr": log}
        service = stack.enter_context(running(sys.executable, "-m", *command, *flags, cwd=tmp_path, **options))

        @contextlib.contextmanager
        def visit(method, path):
            with contextlib.closing(HTTPConnection(*listener.getsockname(), timeout=DEADLINE)) as connection:
                connection.request(method, path)
                with connection.getresponse() as response:
                    assert response.status == 200
                    yield response

        for _ in range(2):
            with visit("PUT", "/reports/may?pages=2") as response:
                events = json.load(response)["events"]
        assert len(list(client.read("reports"))) == 1

        client.enqueue("reports", {"pages": 1}, name="idle", after_ms=3_600_000)
        for _ in range(20):
            with contextlib.ExitStack() as visitors:
                for _ in range(50):
                    visitors.enter_context(visit("GET", "/reports/idle/events"))
        # What remains are the worker's connection and idle ones, which expire.
        eventually(lambda: len(relay.links) <= 50)

        with visit("GET", events) as response:
            assert response.read().endswith(b'data: {"page": 2}\n\nevent: done\ndata: {"url": "/files/may.pdf"}\n\n')

        with visit("PUT", "/reports/long?pages=100000"), visit("GET", "/reports/long/events") as response:
            assert response.readline() == b"event: progress\n"
            with visit("DELETE", "/reports/long"):
                assert response.read().endswith(b'event: failed\ndata: "JOB_FAILED"\n\n')

        with visit("GET", "/reports/idle/events"):
            signaled = time.monotonic()
            service.terminate()
            service.wait(DEADLINE)
            print(f"uvicorn exited {time.monotonic() - signaled:.2f} s after SIGTERM")
    assert "Application shutdown complete" in (tmp_path / "log").read_text()


def test_the_service_starts_again_in_another_event_loop_as_in_its_tests(node, tmp_path):
    save_examples(tmp_path)
    source = """if True:
        import asyncio, service
        async def visit():
            async with service.lifespan(service.app):
                print(await service.cancel("unknown"))
        for _ in range(2):
            asyncio.run(visit())
    """
    assert output_of(sys.executable, "-c", source, cwd=tmp_path, env=node.env) == "{'canceled': False}\n" * 2
