"""Three nodes with TLS and tokens, while nodes and workers are killed."""

import contextlib
import sys
from collections import Counter

import pytest

import logdrive
from support.calls import create_queue, create_topic, fails_with, giving_up_after, is_settled, values, working
from support.cluster import Cluster
from support.processes import DEADLINE, PROGRAMS, eventually, output_of, running

pytestmark = pytest.mark.extra

PYTHON = (sys.executable, PROGRAMS / "shared_queue.py")
TYPESCRIPT = ("node", PROGRAMS / "shared-queue.mjs")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("cluster"), nodes=3, secure=True) as cluster:
        yield cluster


@pytest.fixture
def client(cluster):
    with cluster.client(request_timeout_ms=30_000) as client:
        eventually(lambda: all(node["up"] for node in client.request("GET", "/v1/cluster")["nodes"]))
        yield client


@contextlib.contextmanager
def leader_to_kill(cluster, client, topic):
    """Make n1, which Python clients use first, the leader of partition 0. Yield a function that kills it."""

    def transfer():
        with contextlib.suppress(logdrive.LogError):
            client.request("POST", f"/v1/topics/{topic}/partitions/0/transfer", {"to": "n1"})
        return client.request("GET", f"/v1/topics/{topic}")["partitions"][0]["leader"] == "n1"

    eventually(transfer)
    try:
        yield lambda: cluster.kill("n1")
    finally:
        cluster.kill("n1")
        cluster.start("n1")


def test_workers_of_both_languages_lose_no_job_when_one_of_each_and_a_leader_are_killed(cluster, client, tmp_path):
    topic = create_queue(client, partitions=3, holdMs=3_000)
    output_of(*TYPESCRIPT, topic, "append", env=cluster.env)
    with contextlib.ExitStack() as stack:

        def start(program, mode):
            log = tmp_path / f"{program[1].name}.{mode}"
            process = running(*program, topic, mode, env=cluster.env, stdout=stack.enter_context(log.open("w")))
            return stack.enter_context(process), lambda: log.read_text().split()

        kill_leader = stack.enter_context(leader_to_kill(cluster, client, topic))
        victims = [start(PYTHON, "hang"), start(TYPESCRIPT, "hang")]
        eventually(lambda: all(jobs() for _, jobs in victims))
        survivors = [start(PYTHON, "work"), start(TYPESCRIPT, "work")]
        probes = []

        def are_both_working():
            # One survivor can finish the whole backlog before the other one has started.
            probes.append(f"probe-{len(probes)}")
            client.append(topic, probes[-1], key="Zoë 0")
            return all(jobs() for _, jobs in survivors)

        eventually(are_both_working)
        for number in range(500):
            if number == 100:
                kill_leader()
                for process, _ in victims:
                    process.kill()
            client.append(topic, f"py-{number}", key=f"Zoë {number % 50}")
        eventually(lambda: is_settled(client, topic))

    expected = [f"{language}-{number}" for language in ("py", "ts") for number in range(500)] + probes
    assert {job for _, jobs in survivors for job in jobs()} == set(expected)
    assert all(any(job.startswith("py") for job in jobs()) for _, jobs in survivors)
    records = [record for partition in range(3) for record in client.read(topic, partition)]
    assert sorted(values(records)) == sorted(expected)
    assert len({(record.key, record.partition) for record in records}) == 50
    assert {record.partition for record in records} == {0, 1, 2}


def test_only_the_job_that_raised_runs_twice_when_the_leader_is_killed(cluster, client):
    topic = create_queue(client)
    client.append_batch(topic, range(2_000))
    runs = []
    with leader_to_kill(cluster, client, topic) as kill_leader, cluster.client() as own_client:

        def handle(job):
            runs.append(job.value)
            if job.value == 700:
                kill_leader()
            if job.value == 7 and runs.count(7) == 1:
                raise RuntimeError("once")

        with working(own_client, topic, handle):
            eventually(lambda: len(runs) > 2_000)
            eventually(lambda: is_settled(client, topic))
    assert Counter(runs) == Counter([*range(2_000), 7])


def test_a_group_and_a_stream_go_on_when_the_leader_is_killed(cluster, client):
    topic = create_topic(client, streams=True)
    seen = []
    with leader_to_kill(cluster, client, topic) as kill_leader, cluster.client(request_timeout_ms=30_000) as own_client:
        stream = own_client.stream(topic, "count")
        etag = stream.append(0, if_version="new").etag
        with own_client.subscribe(topic, group=topic) as records:
            for record in records:
                seen.append(record.value)
                if record.value == 10:
                    kill_leader()
                if record.value == 20:
                    records.drain()
                else:
                    etag = stream.append(record.value + 1, if_version=etag).etag
        assert seen == values(stream.read(follow=False)) == list(range(21))
        assert client.request("GET", f"/v1/groups/{topic}")["partitions"][0]["next"] == 21


def test_a_wrong_token_and_an_unknown_ca_are_refused(cluster):
    with cluster.client(token="ld_wrong") as client, fails_with("UNAUTHENTICATED"):
        client.request("GET", "/v1/topics")
    # The error is that of the last attempt, and n1 may still be restarting after another test.
    servers = cluster.servers[1:]
    with cluster.client(servers=servers, ca=None) as client, giving_up_after(3), fails_with("CONNECTION") as raised:
        client.request("GET", "/v1/topics")
    assert "CERTIFICATE_VERIFY_FAILED" in str(raised.value)


def test_the_documented_permissions_suffice(cluster, client):
    topic = create_queue(client, partitions=2)
    results = create_topic(client, streams=True)
    client.request("PUT", "/v1/access/users/producer", {"append": [topic]})
    client.request("PUT", "/v1/access/users/worker", {"work": [topic], "append": [results]})
    tokens = {
        user: client.request("POST", f"/v1/access/users/{user}/tokens", {})["token"] for user in ("producer", "worker")
    }
    with cluster.client(token=tokens["producer"]) as producer, cluster.client(token=lambda: tokens["worker"]) as worker:
        producer.append(topic, "job", key="k")
        assert producer.append_later(topic, "never", after_ms=60_000).cancel()
        with working(worker, topic, lambda job: worker.stream(results, "out").append(job.value, close=True)):
            eventually(lambda: is_settled(client, topic))
        with fails_with("FORBIDDEN"):
            worker.append(topic, "job")
    assert values(client.stream(results, "out").read()) == ["job"]


def test_a_worker_takes_its_result_to_a_node_that_reaches_the_leader(tmp_path):
    with Cluster(tmp_path, nodes=3, can_isolate=True) as cluster, cluster.client(servers=cluster.servers[1:]) as client:

        def create():
            topic = create_topic(client, partitions=3, replicas=1)
            leaders = [row["leader"] for row in client.request("GET", f"/v1/topics/{topic}")["partitions"]]
            return set(leaders) == set(cluster.ports) and (topic, leaders.index("n2"))

        topic, partition = eventually(create)
        client.ensure_queue(topic, "jobs", hold_ms=600_000, dead_letters=False)
        job = client.enqueue(topic, 1, partition=partition)
        with cluster.client() as worker, working(worker, topic, lambda _: cluster.isolate_first()):
            assert client.result(topic, "jobs", job.id, timeout_ms=DEADLINE * 1_000) is None
