"""What every client does in a faulty deployment, whatever its language.

A client takes part through a program in `DRIVERS`, which is run as `DRIVER COMMAND TOPIC SERVERS...`:

- `append` connects to each SERVERS in turn, and appends that string as JSON.
- `follow` prints each value of the topic, from the earliest on.
- `work` runs up to 40 jobs of the queue "jobs" at a time, and stops gracefully at SIGTERM. For a job
  `{name, waitFor?, errorChars?}` it prints "began NAME", waits until the file `waitFor` exists, and fails with a
  message of `errorChars` characters. If the job is taken from it meanwhile, it prints "lost NAME". A client that can
  interrupt handlers closes at SIGUSR2, without waiting for them.

The client reads LOGDRIVE_CA and LOGDRIVE_TOKEN. With TOKEN_FILE, its token function reads that file, or prints
"no token" and throws. Each test runs all drivers at once, each with its own topic, so that they share the waiting.
"""

import contextlib
import signal
import ssl
import sys
import time

import pytest

from support.calls import create_queue, create_topic, dead_reasons, is_settled, jobs_in, values
from support.cluster import Cluster
from support.processes import ROOT, eventually, running
from support.relay import Relay

pytestmark = pytest.mark.extra

DRIVERS = {
    "typescript": ["node", ROOT / "test/python/drivers/typescript.mjs"],
    "python": [sys.executable, ROOT / "test/python/drivers/python.py"],
    "asyncio": [sys.executable, ROOT / "test/python/drivers/python_aio.py"],
}


class Run:
    def __init__(self, name, topic, process, directory):
        self.name, self.topic, self.process, self._directory = name, topic, process, directory

    def lines(self):
        return (self._directory / f"{self.name}.out").read_text().splitlines()

    def until(self, condition):
        try:
            eventually(lambda: self.process.poll() is not None or condition(self))
            assert condition(self)
        except AssertionError:
            log = (self._directory / f"{self.name}.err").read_text()[-2_000:]
            pytest.fail(f"{self.name} printed {self.lines()}, and its exit code is {self.process.poll()}:\n{log}")


class Runs(list):
    def until(self, condition):
        for run in self:
            run.until(condition)

    def expect(self, line):
        self.until(lambda run: line in run.lines())

    def expect_exit(self):
        self.until(lambda run: run.process.poll() == 0)

    def feed(self, client, *records):
        for run in self:
            client.append_batch(run.topic, records)


@pytest.fixture
def start(tmp_path):
    """A function that starts every driver. It calls `create` for the topic of each."""
    with contextlib.ExitStack() as stack:

        def start_one(name, command, create, *servers, env=None):
            topic = create()
            out, err = (stack.enter_context((tmp_path / f"{name}.{kind}").open("w")) for kind in ("out", "err"))
            process = running(*DRIVERS[name], command, topic, *servers, env=env, stdout=out, stderr=err)
            return Run(name, topic, stack.enter_context(process), tmp_path)

        yield lambda *arguments, only=DRIVERS, **options: Runs(start_one(name, *arguments, **options) for name in only)


@contextlib.contextmanager
def behind_relay(directory, *flags, **options):
    """Run a node that advertises its relay, so that no client finds a way around it."""
    with Relay(None) as relay, Cluster(directory, flags=["--advertise", relay.address, *flags], **options) as cluster:
        relay.target = cluster.ports["n1"]
        with cluster.client() as client:
            yield cluster, client, relay


@pytest.fixture(scope="module")
def plain(tmp_path_factory):
    limits = ["--limits-record-bytes-max", "65536", "--limits-batch-bytes-max", "65536"]
    with behind_relay(tmp_path_factory.mktemp("plain"), *limits) as parts:
        yield parts


@pytest.fixture(scope="module")
def secure(tmp_path_factory):
    with behind_relay(tmp_path_factory.mktemp("secure"), secure=True) as parts:
        yield parts


def expect_work(runs, client, name):
    runs.feed(client, {"name": name})
    runs.expect(f"began {name}")
    runs.until(lambda run: is_settled(client, run.topic))


def test_a_worker_waits_out_the_pages_of_a_proxy(plain, start):
    _, client, relay = plain
    runs = start("work", lambda: create_queue(client), relay.address)
    expect_work(runs, client, "before")
    for status in (404, 502, 200):
        relay.pages_sent = 0
        relay.respond_with(status)
        try:
            runs.until(lambda _: relay.pages_sent >= 4 * len(DRIVERS))
        finally:
            relay.respond_with(None)
        expect_work(runs, client, status)


def test_an_address_with_the_page_of_a_proxy_is_passed_over(node, client, start):
    with Relay(None) as missing, Relay(None) as portal:
        missing.respond_with(404)
        portal.respond_with(200)
        servers = ",".join([missing.address, portal.address, *node.servers])
        runs = start("append", lambda: create_topic(client), servers)
        runs.expect_exit()
    runs.until(lambda run: values(client.read(run.topic)) == [servers])


def test_a_worker_replaces_connections_that_the_network_has_forgotten(plain, start):
    _, client, relay = plain
    runs = start("work", lambda: create_queue(client), relay.address)
    expect_work(runs, client, "before")
    relay.forget()
    expect_work(runs, client, "after")


def test_a_worker_outlasts_a_revoked_token_and_a_token_function_that_throws(secure, start, tmp_path):
    cluster, client, relay = secure
    token = tmp_path / "token"
    client.request("PUT", "/v1/access/users/worker", {"admin": True})
    token.write_text(client.request("POST", "/v1/access/users/worker/tokens", {})["token"])
    env = {"LOGDRIVE_CA": str(cluster.ca), "TOKEN_FILE": str(token)}
    runs = start("work", lambda: create_queue(client), f"https://{relay.address}", env=env)
    expect_work(runs, client, "before")
    hidden = token.rename(tmp_path / "hidden")
    hidden.write_text(cluster.token)
    client.request("DELETE", "/v1/access/users/worker")
    runs.expect("no token")
    hidden.rename(token)
    expect_work(runs, client, "after")


def test_all_results_arrive_at_a_node_with_lowered_limits(plain, start, tmp_path):
    _, client, relay = plain
    runs = start("work", lambda: create_queue(client, backoffMs=[3_600_000], holdMs=600_000), relay.address)
    runs.feed(client, *[{"name": n, "waitFor": str(tmp_path / "go"), "errorChars": 20_000} for n in range(40)])
    runs.until(lambda run: len(run.lines()) == 40)
    (tmp_path / "go").touch()
    runs.until(lambda run: len(jobs_in(client, run.topic, "postponed")) == 40)


def test_a_stop_signal_that_arrives_twice_lets_the_running_job_finish(node, client, start, tmp_path):
    runs = start("work", lambda: create_queue(client, holdMs=600_000), *node.servers)
    runs.feed(client, {"name": "job", "waitFor": str(tmp_path / "go")})
    runs.expect("began job")
    began = time.monotonic()
    for _ in range(2):
        for run in runs:
            run.process.terminate()
        time.sleep(0.03)
    (tmp_path / "go").touch()
    ended_after = {}

    def have_ended():
        for run in runs:
            if run.process.poll() is not None:
                ended_after.setdefault(run.name, time.monotonic() - began)
        return len(ended_after) == len(runs)

    eventually(have_ended)
    for run in runs:
        # After a stall, the copy rightly counts as a second signal.
        if run.process.returncode != 143 or ended_after[run.name] < 0.5:
            assert (run.name, run.process.returncode, is_settled(client, run.topic)) == (run.name, 0, True)


def test_a_worker_without_a_free_slot_learns_that_a_job_was_canceled(node, client, start, tmp_path):
    runs = start("work", lambda: create_queue(client, holdMs=600_000), *node.servers)
    runs.feed(client, *[{"name": "job", "waitFor": str(tmp_path / "never")}] * 40)
    runs.until(lambda run: len(run.lines()) == 40)
    for run in runs:
        assert client.drop_job(run.topic, "jobs", jobs_in(client, run.topic, "running")[0]["job"])
    runs.expect("lost job")


@pytest.mark.parametrize("deliveries", [1, 5])
def test_closing_returns_a_running_job_unless_it_may_run_only_once(node, client, start, tmp_path, deliveries):
    settings = {"holdMs": 600_000, "maxDeliveries": deliveries}
    runs = start("work", lambda: create_queue(client, **settings), *node.servers, only=["typescript", "asyncio"])
    runs.feed(client, {"name": "job", "waitFor": str(tmp_path / "never")})
    runs.expect("began job")
    for run in runs:
        run.process.send_signal(signal.SIGUSR2)
    runs.expect_exit()
    for run in runs:
        if deliveries == 1:
            eventually(lambda run=run: dead_reasons(client, run.topic))
        else:
            assert [job["deliveries"] for job in jobs_in(client, run.topic, "waiting")] == [0]


def test_every_spelling_of_an_address_works(node, client, start):
    forms = ["{0}", "ws://{0}", "HTTP://{0}/", "http://{0}/v1", "ws://{0}/v1/ws", "{0},", " {0} {0}\n", "{0};{0}"]
    servers = [form.format(f"127.0.0.1:{node.ports['n1']}") for form in forms]
    runs = start("append", lambda: create_topic(client), *servers)
    runs.expect_exit()
    runs.until(lambda run: values(client.read(run.topic)) == servers)


CA_FORMS = {
    "DER": ssl.PEM_cert_to_DER_cert,
    "UTF-16 with CRLF": lambda pem: pem.replace("\n", "\r\n").encode("utf-16"),
    "after other text": lambda pem: f"\ufeffZoë's CA\n{pem}".encode(),
}


@pytest.mark.parametrize("form", CA_FORMS)
def test_every_form_of_a_ca_file_works_also_in_quoted_variables(secure, start, tmp_path, form):
    cluster, client, relay = secure
    (tmp_path / "ca").write_bytes(CA_FORMS[form](cluster.ca.read_text()))
    env = {"LOGDRIVE_CA": f'"{tmp_path / "ca"}"', "LOGDRIVE_TOKEN": f"'{cluster.token}'"}
    start("append", lambda: create_topic(client), f"wss://{relay.address}", env=env).expect_exit()


def test_a_reader_leaves_a_node_that_is_cut_off(start, tmp_path):
    with Cluster(tmp_path, nodes=3, can_isolate=True) as cluster, cluster.client(servers=cluster.servers[1:]) as client:
        runs = start("follow", lambda: create_topic(client, replicas=3), ",".join(cluster.servers))
        runs.feed(client, "before")
        runs.expect("before")
        cluster.isolate_first()
        runs.feed(client, "after")
        runs.until(lambda run: run.lines() == ["before", "after"])


def test_a_partition_without_a_leader_blocks_no_other_and_gets_its_result_later(start, tmp_path):
    with Cluster(tmp_path, nodes=3) as cluster, cluster.client(servers=cluster.servers[1:]) as client:
        on_first = {}

        def create():
            topic = create_topic(client, partitions=3, replicas=1)
            client.ensure_queue(topic, "jobs", hold_ms=600_000, dead_letters=False)
            rows = client.request("GET", f"/v1/topics/{topic}")["partitions"]
            on_first[topic] = [row["leader"] == "n1" for row in rows]
            return all(row["leader"] for row in rows) and len(set(on_first[topic])) == 2 and topic

        def expect_job(job, is_on_first):
            for run in runs:
                client.append(run.topic, job, partition=on_first[run.topic].index(is_on_first))
            runs.expect(f"began {job['name']}")

        runs = start("work", lambda: eventually(create), ",".join(cluster.servers[1:]))
        expect_job({"name": "first", "waitFor": str(tmp_path / "go")}, is_on_first=True)
        cluster.kill("n1")
        expect_job({"name": "while it runs"}, is_on_first=False)
        (tmp_path / "go").touch()
        expect_job({"name": "after it"}, is_on_first=False)
        expect_job({"name": "while its result waits"}, is_on_first=False)
        cluster.start("n1")
        runs.until(lambda run: is_settled(client, run.topic))
        runs.until(lambda run: run.lines().count("began first") == 1)
