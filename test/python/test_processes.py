"""Process pools, forks, and the end of the interpreter."""

import contextlib
import os
import signal
import subprocess
import sys
import textwrap

import pytest

from support.calls import create_queue, create_topic, dead_reasons, is_settled, jobs_in
from support.processes import DEADLINE, PROGRAMS, eventually, output_of, running

pytestmark = pytest.mark.extra

START_METHODS = ["fork", "spawn", "forkserver"]


@contextlib.contextmanager
def pool_with_a_running_job(node, client, method, job):
    topic = create_queue(client, maxDeliveries=1, holdMs=600_000)
    client.append(topic, job)
    command = [sys.executable, PROGRAMS / "worker.py", topic, method]
    with running(*command, env=node.env, stdout=subprocess.PIPE, start_new_session=True) as worker:
        assert worker.stdout.readline() == "began 0 1\n"
        yield topic, worker


def run_script(node, topic, source):
    """Run a program that has a `client` and a `topic`, and return the words that it prints."""
    prelude = f"import os, sys, threading, logdrive\nclient, topic = logdrive.Client({node.servers}), {topic!r}\n"
    return output_of(sys.executable, "-u", "-c", prelude + textwrap.dedent(source)).split()


@pytest.mark.parametrize("method", START_METHODS)
def test_ctrl_c_lets_the_job_of_a_pool_finish(node, client, tmp_path, method):
    with pool_with_a_running_job(node, client, method, {"wait_for": str(tmp_path / "go")}) as (topic, worker):
        os.killpg(worker.pid, signal.SIGINT)
        (tmp_path / "go").touch()
        assert (worker.communicate(timeout=DEADLINE)[0], worker.returncode) == ("ended 0 1\n", 0)
    assert is_settled(client, topic)
    assert dead_reasons(client, topic) == []


@pytest.mark.parametrize("method", START_METHODS)
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_pool_ends_with_its_worker(node, client, tmp_path, method, number):
    job = {"hold_gil": 3 * DEADLINE} if number == signal.SIGTERM else {"wait_for": str(tmp_path / "never")}
    with pool_with_a_running_job(node, client, method, job) as (_, worker):
        eventually(lambda: worker.send_signal(number) or worker.poll())
        # The pipe stays open as long as any process of the pool lives.
        assert worker.communicate(timeout=DEADLINE)[0] == ""


def test_a_signal_also_stops_the_workers_of_other_threads_and_waits_for_their_jobs(node, client):
    topic = create_queue(client, holdMs=600_000)
    client.append_batch(topic, ["running", "next"])
    source = f"""
        import signal
        def handle(job):
            print(job.value)
            os.kill(os.getpid(), signal.SIGTERM)
            while not logdrive._signals._workers.is_stopping:
                closed.wait(0.01)
            # The client is closed below, unless the main thread waits for this job.
            print(closed.wait(2))
        def start_other(job):
            options = dict(concurrency=1)
            threading.Thread(target=client.work, args=(topic, "jobs", handle), kwargs=options).start()
        closed, main_topic = threading.Event(), {create_queue(client, holdMs=600_000)!r}
        with client:
            client.append(main_topic, 1)
            client.work(main_topic, "jobs", start_other)
        closed.set()
    """
    assert run_script(node, topic, source) == ["running", "False"]
    assert [job["offset"] for job in jobs_in(client, topic, "waiting")] == [1]
    assert jobs_in(client, topic, "running") == []


def test_a_handler_that_cannot_be_pickled_is_refused_before_a_job_is_taken(node, client):
    topic = create_queue(client, maxDeliveries=1)
    client.append(topic, 1)
    source = """
        from concurrent.futures import ProcessPoolExecutor
        with ProcessPoolExecutor(1) as pool:
            try:
                client.work(topic, "jobs", lambda job: None, executor=pool)
            except logdrive.LogError as error:
                print(error.code)
    """
    assert run_script(node, topic, source) == ["INVALID"]
    assert len(jobs_in(client, topic, "waiting")) == 1


def test_a_worker_outlives_the_main_thread_and_a_hung_handler_does_not_block_the_exit(node, client):
    source = """
        stop = threading.Event()
        def handle(job):
            print(job.value)
            stop.set()
            threading.Event().wait()
        def work():
            threading.main_thread().join()
            client.append(topic, "late")
            client.work(topic, "jobs", handle, stop=stop, timeout_ms=50, concurrency=1)
        threading.Thread(target=work).start()
    """
    assert run_script(node, create_queue(client), source) == ["late"]


def test_the_interpreter_waits_for_a_thread_that_a_handler_started(node, client):
    source = """
        stop = threading.Event()
        def upload():
            threading.main_thread().join()
            print(client.append(topic, 2).offset, threading.current_thread().daemon)
        def handle(job):
            threading.Thread(target=upload).start()
            stop.set()
        client.append(topic, 1)
        client.work(topic, "jobs", handle, stop=stop)
    """
    assert run_script(node, create_queue(client), source) == ["1", "False"]


def test_the_children_of_a_handler_end_with_their_own_exit_codes(node, client):
    source = """
        import multiprocessing
        stop = threading.Event()
        def handle(job):
            stop.set()
            child = multiprocessing.get_context("fork").Process(target=int)
            child.start()
            child.join()
            pid = os.fork() or sys.exit(7)
            print(child.exitcode, os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
        client.append(topic, 1)
        client.work(topic, "jobs", handle, stop=stop)
    """
    assert run_script(node, create_queue(client), source) == ["0", "7"]


def test_an_abandoned_subscription_saves_its_position_at_exit(node, client):
    topic = create_topic(client)
    source = """
        client.append_batch(topic, range(5))
        values = (record.value for record in client.subscribe(topic, group=topic))
        print(next(values), next(values), next(values))
    """
    assert run_script(node, topic, source) == ["0", "1", "2"]
    [row] = client.request("GET", f"/v1/groups/{topic}")["partitions"]
    assert (row["next"], row["owner"]) == (2, None)


def test_a_forked_child_leaves_the_subscription_of_its_parent_alone(node, client):
    source = """
        client.append(topic, 1)
        owner = lambda: [row["owner"] for row in client.request("GET", f"/v1/groups/{topic}")["partitions"]]
        for record in client.subscribe(topic, group=topic, session_ms=600_000):
            before = owner()
            parent, send = os.getpid(), client._transport.send
            client._transport.send = lambda request: send(request) if os.getpid() == parent else os._exit(1)
            print(os.waitpid(os.fork() or sys.exit(), 0)[1], owner() == before)
            break
    """
    assert run_script(node, create_topic(client), source) == ["0", "True"]


def test_a_record_that_holds_the_gil_beyond_the_session_is_not_repeated(node, client):
    source = """
        import ctypes
        client.append_batch(topic, ["slow", "next"])
        for count, record in enumerate(client.subscribe(topic, group=topic, session_ms=1_000)):
            print(record.value)
            if count:
                break
            ctypes.PyDLL(None).sleep(3)
    """
    assert run_script(node, create_topic(client), source) == ["slow", "next"]
