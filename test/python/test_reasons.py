"""What the reason of a failed job keeps of its traceback."""

import json

import pytest

from logdrive import Job, Reject, Retry
from logdrive._jobs import run_handler
from support.calls import create_queue, is_settled, working
from support.processes import eventually


def reason_of(handler):
    job = Job("topic", {"partition": 0, "offset": 0, "id": "1-0-0", "deliveries": 1, "grant": 1})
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
