"""Both clients keep appending, reading and working when their node fails. `-s` prints the seconds that each needs."""

import asyncio
import contextlib
import itertools
import signal
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import logdrive
from logdrive import _transport, aio
from support.calls import create_queue, create_topic
from support.cluster import EXECUTABLE, Cluster, free_ports
from support.processes import eventually, output_of
from support.relay import Relay

pytestmark = pytest.mark.extra

USES = ("append", "tail", "stream", "group", "jobs")
HOSTS = {"n1": "127.0.0.2", "n2": "127.0.0.3", "n3": "127.0.0.4"}


@pytest.fixture(autouse=True)
def start_on_the_first_node(monkeypatch):
    monkeypatch.setattr(_transport.random, "sample", lambda nodes, _: list(nodes))


class Program:
    """A client with one use, in a topic of its own."""

    def __init__(self, use, admin, options):
        self.use, self.options = use, options
        # A hung node may have leased a job that it never delivers.
        self.topic = create_queue(admin, holdMs=10_000) if use == "jobs" else create_topic(admin, streams=True)
        self.stop = threading.Event()
        self.value = "before"
        #: When each value was first appended or received.
        self.times = {}

    def note(self, value):
        self.times.setdefault(value, time.monotonic())

    def records(self, client):
        if self.use == "group":
            return client.subscribe(self.topic, group=self.topic)
        return client.read(self.topic, follow=True) if self.use == "tail" else client.stream(self.topic, "s").read()

    def blocking(self):
        with logdrive.Client(**self.options) as self.client:
            if self.use == "jobs":
                self.client.work(self.topic, "jobs", lambda job: self.note(job.value), stop=self.stop)
            elif self.use == "append":
                while not self.stop.wait(0.2):
                    with outlasting_stalls():
                        self.client.append(self.topic, value := self.value)
                        self.note(value)
            else:
                for record in self.records(self.client):
                    self.note(record.value)
                    if record.value == "after":
                        break

    def asyncio(self):
        async def main():
            async with aio.Client(**self.options) as client:
                task = asyncio.create_task(self._use(client))
                task.add_done_callback(lambda _: self.stop.set())
                await asyncio.to_thread(self.stop.wait)
                task.cancel()
                with contextlib.suppress(asyncio.CancelledError):
                    await task

        asyncio.run(main())

    async def _use(self, client):
        async def handle(job):
            self.note(job.value)

        if self.use == "jobs":
            await client.work(self.topic, "jobs", handle)
        elif self.use == "append":
            while True:
                with outlasting_stalls():
                    await client.append(self.topic, value := self.value)
                    self.note(value)
                await asyncio.sleep(0.2)
        else:
            async for record in self.records(client):
                self.note(record.value)

    def close(self):
        self.stop.set()
        # A reader with `stop` would use shorter polls, and so find a hung node sooner.
        if hasattr(self, "client") and "after" not in self.times:
            self.client.close()


@contextlib.contextmanager
def outlasting_stalls():
    try:
        yield
    except logdrive.LogError as error:
        if not error.retriable:
            raise
        print(f"An append failed: {error}")


def expect_to_continue(admin, fail, **options):
    def expect(value):
        for program in programs.values():
            program.value = value
        for program in programs.values():
            admin.append(program.topic, value, key="s")
        for name, program in programs.items():
            eventually(lambda name=name, program=program: value in program.times or runs[name].done())
            assert value in program.times, (name, runs[name].exception())

    names = list(itertools.product(("blocking", "asyncio"), USES))
    programs = {(kind, use): Program(use, admin, options) for kind, use in names}
    with ThreadPoolExecutor(len(names)) as threads:
        runs = {(kind, use): threads.submit(getattr(programs[kind, use], kind)) for kind, use in names}
        try:
            expect("before")
            time.sleep(0.3)
            began = time.monotonic()
            fail()
            expect("after")
        finally:
            for program in programs.values():
                program.close()
    print(*(f"{use} {each.times['after'] - began:.1f}" for (_, use), each in programs.items()), sep=", ")


@pytest.fixture
def name(monkeypatch):
    """The addresses of the name localhost, which a test may change."""
    ips, look_up = [], socket.getaddrinfo

    def fake(host, *arguments):
        return [info for ip in (ips if host == "localhost" else [host]) for info in look_up(ip, *arguments)]

    monkeypatch.setattr(socket, "getaddrinfo", fake)
    return ips


@contextlib.contextmanager
def one_port(cluster):
    """Give each node its address of HOSTS, all with the same port."""
    [port] = free_ports(1)
    with contextlib.ExitStack() as relays:
        for node, target in cluster.ports.items():
            relays.enter_context(Relay(target, (HOSTS[node], port)))
        yield f"localhost:{port}"


def is_open(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


FAULTS = {
    "killed": lambda cluster: cluster.kill("n1"),
    "hung": lambda cluster: cluster.send_signal("n1", signal.SIGSTOP),
    "cut off": Cluster.isolate_first,
}


@pytest.mark.parametrize("way", ["list", "name", "balancer"])
@pytest.mark.parametrize("fault", FAULTS)
def test_clients_leave_a_node_that_fails(tmp_path, name, fault, way):
    with (
        Cluster(tmp_path, nodes=3, can_isolate=True) as cluster,
        cluster.client(servers=cluster.servers[1:]) as admin,
        Relay(cluster.ports["n1"]) as balancer,
        one_port(cluster) as named,
    ):

        def fail():
            FAULTS[fault](cluster)
            # The balancer needs a moment to notice, and then keeps its open connections.
            threading.Timer(2, setattr, (balancer, "target", cluster.ports["n2"])).start()

        name.extend(HOSTS.values())
        servers = {"list": cluster.servers, "name": named, "balancer": balancer.address}[way]
        expect_to_continue(admin, fail, servers=servers)


def test_clients_follow_the_name_of_their_only_node_to_a_new_address(node, client, name):
    [port] = free_ports(1)
    with Relay(node.ports["n1"], (HOSTS["n1"], port)) as old, Relay(node.ports["n1"], (HOSTS["n2"], port)):

        def move():
            old.cut()
            name[:] = [HOSTS["n2"]]

        name.append(HOSTS["n1"])
        expect_to_continue(client, move, servers=f"localhost:{port}")


@pytest.mark.parametrize("way", ["list", "name"])
def test_clients_pass_over_a_node_that_returns_with_an_unknown_ca(tmp_path, name, way):
    with (
        Cluster(tmp_path, nodes=3, secure=True) as cluster,
        cluster.client(servers=cluster.servers[1:]) as admin,
        one_port(cluster) as named,
    ):
        output_of("node", EXECUTABLE, "cert", "create", "n1=127.0.0.1", "--out", tmp_path / "other")
        name.extend(HOSTS.values())
        cluster.kill("n1")
        for file in (tmp_path / "other/n1").iterdir():
            file.replace(tmp_path / "tls/n1" / file.name)
        cluster.start("n1")
        # The clients start only now, because they would have left the node while it was down.
        eventually(lambda: is_open(cluster.ports["n1"]))
        servers = cluster.servers if way == "list" else f"https://{named}"
        expect_to_continue(admin, lambda: None, servers=servers, ca=cluster.ca, token=cluster.token)


def test_clients_outlast_a_token_that_is_renewed_late(tmp_path):
    with Cluster(tmp_path, secure=True) as cluster, cluster.client() as admin:
        admin.request("PUT", "/v1/access/users/app", {"admin": True})
        tokens = [admin.request("POST", "/v1/access/users/app/tokens", {})["token"]]

        def renew_late():
            admin.request("DELETE", "/v1/access/users/app")
            # This exceeds the time limit of a request.
            time.sleep(12)
            tokens.append(cluster.token)

        expect_to_continue(admin, renew_late, servers=cluster.servers, ca=cluster.ca, token=lambda: tokens[-1])
