"""How unusual results and exceptions of a handler settle its job."""

import asyncio
import json
import logging
import pickle
import threading
from concurrent.futures import Future
from multiprocessing.pool import ThreadPool
from unittest.mock import ANY

import pytest

from logdrive import Reject, Retry
from logdrive._runners import run_handler
from support.calls import first_job


def settle(handler):
    return run_handler(handler, first_job())


def throw(error):
    raise error


def later(finish, argument):
    future = Future()
    threading.Timer(0.01, finish, (future, argument)).start()
    return future


def test_a_job_ends_with_the_futures_that_its_handler_returns():
    assert settle(lambda _: later(Future.set_result, [1, "text"])) == {"result": [1, "text"]}
    assert settle(lambda _: later(Future.set_exception, KeyError()))["reason"].startswith("KeyError")
    assert settle(lambda _: [1, later(Future.set_result, later(Future.set_exception, Reject()))])["how"] == "reject"
    with ThreadPool(1) as pool:
        assert settle(lambda _: pool.apply_async(throw, [Reject()]))["how"] == "reject"


def test_futures_count_inside_a_dictionary():
    assert settle(lambda _: {"sent": [later(Future.set_result, 2)]}) == {"result": {"sent": [2]}}
    assert settle(lambda _: {"sent": later(Future.set_exception, Reject())})["how"] == "reject"
    assert settle(lambda _: {later(Future.set_exception, Reject()): "url"})["how"] == "reject"


def test_a_value_that_a_node_would_refuse_is_neither_a_result_nor_progress():
    cycle = []
    cycle.append(cycle)
    for value in ({"id": float("inf")}, float("nan"), "\ud800", object(), cycle, json.loads("[" * 101 + "]" * 101)):
        assert settle(lambda _, value=value: value) == {"resultOmitted": "not JSON", "omissionCause": ANY}
        assert "INVALID" in settle(lambda job, value=value: job.progress(value))["reason"]
    assert "TOO_LARGE" in settle(lambda job: job.progress("é" * 512))["reason"]


def test_progress_is_copied_when_it_is_reported():
    pages = [1]
    assert settle(lambda job: job.progress(pages) or pages.append(object())) == {"progress": [1]}


def test_the_future_of_a_lost_job_is_canceled():
    future = Future()
    settle(lambda job: job.lost.set() or future)
    assert future.cancelled()


def test_an_awaitable_fails_the_job_of_a_synchronous_worker():
    class Query:
        def __await__(self):
            yield

    for handler in (lambda _: Query(), lambda _: asyncio.sleep(0)):
        assert "its work was not done" in settle(handler)["reason"]


@pytest.mark.parametrize("method", ["__str__", "__repr__", "__getattr__", "__bool__"])
@pytest.mark.parametrize(("base", "how"), [(Exception, "retry"), (Reject, "reject")])
def test_an_exception_that_cannot_be_formatted_still_settles_its_job(method, base, how):
    kind = type("ApiError", (base,), {method: lambda *_: throw(KeyError())})
    settlement = settle(lambda _: throw(kind()))
    assert settlement["how"] == how
    assert "ApiError" in settlement["reason"]


def test_a_log_filter_that_raises_does_not_end_the_worker(monkeypatch):
    monkeypatch.setattr(logging.getLogger("logdrive"), "filters", [lambda _: throw(KeyError())])
    assert settle(lambda _: throw(ValueError("no image")))["reason"].startswith("ValueError: no image")


def test_retry_survives_pickling():
    copy = pickle.loads(pickle.dumps(Retry("busy", after_ms=1_499.5)))
    assert (type(copy), str(copy), copy.after_ms) == (Retry, "busy", 1_500)


def test_a_group_of_nothing_but_decisions_is_a_decision():
    def settle_group(*members):
        group = ExceptionGroup("outer", [ExceptionGroup("inner", members)])
        settlement = settle(lambda _: throw(group))
        return settlement["how"], settlement.get("afterMs")

    assert settle_group(Retry(after_ms=1), Reject()) == ("reject", None)
    assert settle_group(Retry(after_ms=1), Retry(after_ms=2)) == ("retry", 2)
    assert settle_group(Reject(), KeyError()) == ("retry", None)
