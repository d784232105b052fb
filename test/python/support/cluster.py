"""A cluster of real node processes on this machine."""

import contextlib
import itertools
import os
import socket
import subprocess

import logdrive
from support.processes import DEADLINE, ROOT, eventually, output_of
from support.relay import Relay

EXECUTABLE = ROOT / "dist/bin/logdrive.cjs"
#: Nothing listens on a node's port while it restarts. So each process of pytest has its own ports, which are below the
#: ephemeral range and below those of src/tools/crash-lab/free-ports.ts.
FIRST_PORT = 10_000 + 1_000 * int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
PORTS = iter(range(FIRST_PORT, FIRST_PORT + 1_000))


def is_free(port):
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def free_ports(count):
    return list(itertools.islice(filter(is_free, PORTS), count))


class Cluster:
    def __init__(self, directory, *, nodes=1, secure=False, executable=EXECUTABLE, flags=(), can_isolate=False):
        #: The peer traffic between n1 and the others passes these.
        self._relays = {f"n{number}": Relay(None) for number in range(1, nodes + 1) if can_isolate}
        self._exits = contextlib.ExitStack()
        ports = iter(free_ports(2 * nodes))
        self.ports = {f"n{number}": next(ports) for number in range(1, nodes + 1)}
        self.servers = [f"{'https' if secure else 'http'}://127.0.0.1:{port}" for port in self.ports.values()]
        self.ca = directory / "tls/ca.crt" if secure else None
        self.token = None
        self._peers = {node: f"127.0.0.1:{next(ports)}" for node in self.ports}
        self._directory = directory
        self.executable = executable
        self._flags = flags
        self._processes = {}

    def __enter__(self):
        try:
            self._bootstrap()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for node in self._processes:
            self.kill(node)
        self._exits.close()

    @property
    def env(self):
        """The variables with which a program finds this cluster."""
        security = {"LOGDRIVE_CA": str(self.ca), "LOGDRIVE_TOKEN": self.token} if self.ca else {}
        return {"LOGDRIVE_SERVER": ",".join(self.servers), **security}

    def client(self, **options):
        defaults = {"servers": self.servers, "token": self.token, "ca": self.ca, "request_timeout_ms": DEADLINE * 1_000}
        return logdrive.Client(**defaults | options)

    def start(self, node):
        relayed = {name: relay.address for name, relay in self._relays.items() if (name == "n1") != (node == "n1")}
        peers = ",".join(f"{name}={address}" for name, address in (self._peers | relayed).items())
        flags = ["--node-id", node, "--data-dir", self._directory / node, "--bootstrap", "--peers", peers]
        flags += ["--listen", f"127.0.0.1:{self.ports[node]}", "--peer-listen", self._peers[node]]
        flags += ["--tls-dir", self._directory / "tls" / node] if self.ca else []
        self._processes[node] = subprocess.Popen(
            ["node", self.executable, "serve", "--log-level", "error", *flags, *self._flags]
        )

    def kill(self, node):
        self._processes[node].kill()
        self._processes[node].wait()

    def send_signal(self, node, number):
        self._processes[node].send_signal(number)

    def isolate_first(self):
        for relay in self._relays.values():
            relay.cut()

    def _bootstrap(self):
        for node, relay in self._relays.items():
            self._exits.enter_context(relay).target = int(self._peers[node].rpartition(":")[2])
        if self.ca:
            hosts = [f"{node}=127.0.0.1" for node in self.ports]
            output_of("node", self.executable, "cert", "create", *hosts, "--out", self._directory / "tls")
        for node in self.ports:
            self.start(node)
        for server in self.servers:
            with logdrive.Client(server, ca=self.ca) as client:
                eventually(lambda: _is_ready(client))
        if self.ca:
            add_user = ["user", "add", "admin", "--admin", "--data-dir", self._directory / "n1"]
            self.token = output_of("node", self.executable, *add_user).strip()


def _is_ready(client):
    with contextlib.suppress(logdrive.LogError):
        return client.request("GET", "/readyz")
    return False
