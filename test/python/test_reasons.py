"""What the reason and the stored attempt of a failed job keep of its traceback."""

import json
import os
import threading

import pytest

from logdrive import Reject, Retry
from logdrive._runners import run_handler
from support.calls import create_queue, first_job, is_settled, working
from support.processes import DEADLINE, eventually


def reason_of(handler):
    job = first_job()
    return run_handler(handler, job)["reason"]


def test_a_traceback_that_fits_is_not_cut():
    message = "first line\n" + "x" * 400

    def handle(job):
        raise ValueError(message)

    _, *lines = reason_of(handle).splitlines()
    assert lines[0] == "Traceback (most recent call last):"
    assert lines[-2:] == ["ValueError: first line", "x" * 400]


def test_files_are_named_relative_to_the_import_path():
    reason = reason_of(lambda job: json.loads("{"))
    assert 'File "test_reasons.py"' in reason
    assert 'File "json/decoder.py"' in reason


@pytest.mark.parametrize("decision", [Reject("😀" * 600), Retry("later", after_ms=1)], ids=["reject", "retry"])
def test_a_decision_with_a_long_cause_fits_and_marks_the_cut(decision):
    def descend(depth):
        return descend(depth - 1) if depth % 2 else (lambda: descend(depth - 1) if depth else {}["url"])()

    def handle(job):
        try:
            descend(20)
        except KeyError as error:
            raise decision from error

    reason = reason_of(handle)
    assert 850 < len(reason.encode("utf-16-le")) // 2 <= 1_000
    _, cut, *_, last = reason.splitlines()
    assert (cut, last) == ("[…]", "KeyError: 'url'")


def test_a_suppressed_cause_is_left_out():
    def handle(job):
        try:
            json.loads("{")
        except ValueError:
            raise Reject("malformed") from None

    assert reason_of(handle) == "malformed"


def test_the_dead_letter_of_a_rejection_shows_the_exception_that_led_to_it(client, caplog):
    topic = create_queue(client)
    client.append(topic, {})

    def embed(job):
        try:
            return job.value["url"]
        except KeyError:
            job.reject("no image")

    with working(client, topic, embed):
        eventually(lambda: is_settled(client, topic))
    [letter] = client.read(f"{topic}.dead")
    headline, _, frame, _, last = json.loads(letter.headers["logdrive-dead"])["reason"].splitlines()
    assert (headline, last) == ("no image", "KeyError: 'url'")
    assert frame.endswith("in embed")
    assert [record.exc_info[0] for record in caplog.records] == [KeyError]


def fail_all(client, count, handler):
    """Make dead letters of `count` jobs, and return their topic."""
    topic = create_queue(client, maxDeliveries=1)
    client.append_batch(topic, range(count))
    with working(client, topic, handler, concurrency=count) as worker:
        eventually(lambda: worker.done() or is_settled(client, topic))
    return topic


def stored_attempts(client, topic):
    jobs = client.request("GET", f"/v1/topics/{topic}/queues/jobs/state/0")["jobs"]
    return all(job.get("attempts") for job in jobs) and [job["attempts"] for job in jobs]


def test_the_attempt_has_the_whole_traceback_with_its_cause(client):
    def handle(job):
        try:
            {}["url"]
        except KeyError as error:
            raise ValueError("x" * 3_000) from error

    topic = fail_all(client, 1, handle)
    [[attempt]] = eventually(lambda: stored_attempts(client, topic))
    error = attempt["error"]
    assert (error["name"], error["message"]) == ("ValueError", "x" * 3_000)
    assert "KeyError: 'url'" in error["stack"]
    assert error["stack"].endswith(f"ValueError: {'x' * 3_000}\n")
    assert f":{os.getpid()}/" in attempt["worker"]


def test_more_errors_than_one_request_carries_are_all_stored_with_a_marked_cut(client):
    together = threading.Barrier(20)

    def handle(job):
        together.wait(DEADLINE)
        raise ValueError(f"{job.value} {'€' * 50_000} end")

    topic = fail_all(client, 20, handle)
    errors = [attempt["error"] for [attempt] in eventually(lambda: stored_attempts(client, topic))]
    assert [error["message"].split()[0] for error in errors] == [str(value) for value in range(20)]
    assert all(error["truncated"] and "characters cut" in error["stack"] for error in errors)
    assert all(error["stack"].endswith(" end\n") for error in errors)
