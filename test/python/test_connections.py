"""Addresses, tokens, retries and failover."""

import asyncio
import pickle
import socket
import ssl
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import logdrive
from logdrive import aio
from logdrive._addresses import Address, Dialer
from support.calls import create_topic, fails_with, giving_up_after, values
from support.cluster import EXECUTABLE, Cluster, free_ports
from support.processes import eventually, output_of


@pytest.mark.parametrize(
    ("server", "expected"),
    [
        ("log.example", ("log.example", 4437, True)),
        ("localhost:1", ("localhost", 1, False)),
        ("[::1]:1", ("::1", 1, False)),
        ("127.0.0.1.example:1", ("127.0.0.1.example", 1, True)),
        ("https://127.0.0.1:1/", ("127.0.0.1", 1, True)),
        ("https://log.example", ("log.example", 443, True)),
    ],
)
def test_an_address_without_a_scheme_means_tls_except_for_this_machine(server, expected):
    assert Address.parse(server, prefer_tls=True) == (*expected, "")


@pytest.mark.parametrize("servers", ["", [], "localhost:port", "ftp://localhost", "localhost/log", "me:pw@localhost"])
def test_a_malformed_address_is_refused(servers):
    with fails_with("INVALID"):
        logdrive.Client(servers)


def test_requests_keep_the_path_prefix_of_a_websocket_url(node, proxy):
    with node.client(servers=f"ws://{proxy.address}/prefix/v1/ws") as client:
        create_topic(client)
    assert [path for path, _ in proxy.posts] == ["/prefix/v1/topics"]


def test_a_token_does_not_leave_this_machine_without_tls(monkeypatch):
    # A client connects on first use, so none of these opens a socket.
    with fails_with("INVALID"):
        logdrive.Client("http://log.example", token="secret")
    monkeypatch.setenv("LOGDRIVE_TOKEN", "secret")
    with fails_with("INVALID"):
        logdrive.Client("http://localhost,http://log.example")
    logdrive.Client("http://log.example", plaintext=True).close()
    logdrive.Client("http://localhost").close()


def test_a_malformed_token_is_not_quoted(node):
    with node.client(token="top\nsecret") as client, fails_with("INVALID") as raised:
        client.request("GET", "/v1/topics")
    assert "secret" not in str(raised.value)


def test_proxy_variables_are_ignored(node, proxy, monkeypatch):
    for name in ("http_proxy", "HTTP_PROXY", "all_proxy"):
        monkeypatch.setenv(name, f"http://{proxy.address}")
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    with node.client() as client:
        create_topic(client)
    assert proxy.posts == []


def test_a_dead_node_and_a_hung_node_are_passed_over(node, client):
    topic = create_topic(client)
    with socket.create_server(("127.0.0.1", 0)) as hung:
        servers = [f"127.0.0.1:{port}" for port in (*free_ports(1), hung.getsockname()[1])]
        with logdrive.Client(servers + node.servers, request_timeout_ms=4_000) as patient:
            patient.append(topic, 1, partition=0)
    assert values(client.read(topic)) == [1]


def test_concurrent_failures_leave_one_address_of_a_name_and_keep_its_ip_version():
    dialer, ips = Dialer(), ["127.0.0.1", "::1", "127.0.0.2", "127.0.0.3"]
    assert dialer.rank(ips) == dialer.rank(ips[::-1]) == ips
    sent_at = time.monotonic()
    dialer.leave(sent_at)
    dialer.leave(sent_at)
    assert dialer.rank(ips) == ["127.0.0.2", "127.0.0.3", "127.0.0.1", "::1"]
    assert dialer.rank(["127.0.0.4", "127.0.0.3"]) == ["127.0.0.3", "127.0.0.4"]


def test_a_request_that_was_never_sent_has_the_outcome_none():
    with logdrive.Client(f"127.0.0.1:{free_ports(1)[0]}", request_timeout_ms=200) as client:
        with fails_with("CONNECTION") as raised:
            client.append("orders", 1, partition=0)
        assert raised.value.retriable


def test_other_requests_are_not_repeated_after_a_lost_response(proxy, proxied):
    proxy.responses_to_lose = 1
    with fails_with("CONNECTION", "unknown"):
        create_topic(proxied)
    assert len(proxy.posts) == 1


def test_a_connection_that_the_node_closed_is_not_used_again(tmp_path):
    with Cluster(tmp_path) as cluster, cluster.client(request_timeout_ms=60_000) as client:
        first = create_topic(client)
        cluster.kill("n1")
        cluster.start("n1")
        second = create_topic(client)
        assert {topic["name"] for topic in client.request("GET", "/v1/topics")["topics"]} == {first, second}


def test_an_error_has_the_fields_of_the_node_and_survives_pickling(client):
    with fails_with("TOPIC_NOT_FOUND") as raised:
        client.append("missing", 1)
    copy = pickle.loads(pickle.dumps(raised.value))
    assert vars(copy) == vars(raised.value)
    assert not copy.retriable
    assert "missing" in str(copy)


def test_a_closed_client_refuses_requests(client):
    client.close()
    with fails_with("CLOSED"):
        client.request("GET", "/v1/topics")


def test_the_ca_file_is_read_for_each_new_connection(tmp_path):
    with Cluster(tmp_path, secure=True) as cluster:
        output_of("node", EXECUTABLE, "cert", "create", "n1=127.0.0.1", "--out", tmp_path / "other")
        ca = tmp_path / "other/ca.crt"
        other = ca.read_bytes()
        with cluster.client(ca=ca) as client:
            with giving_up_after(3), fails_with("CONNECTION"):
                client.request("GET", "/v1/topics")
            ca.write_bytes(cluster.ca.read_bytes())
            assert client.request("GET", "/v1/topics")["topics"] == []
        asyncio.run(replace_the_ca(cluster, ca, other))


async def replace_the_ca(cluster, ca, other):
    """No connection of the asyncio client fails before the file changes."""
    async with aio.Client(f"https://127.0.0.1:{cluster.ports['n1']}", ca=ca, token=cluster.token) as client:
        await client.request("GET", "/v1/topics")
        ca.write_text("half written")
        await client.request("GET", "/v1/topics")
        ca.write_bytes(other)
        with giving_up_after(3), fails_with("CONNECTION"):
            await client.request("GET", "/v1/topics")


def test_a_ca_file_is_der_or_pem_in_any_encoding_unless_it_is_cut(tmp_path):
    with Cluster(tmp_path, secure=True) as cluster:
        pem, ca = cluster.ca.read_text(), tmp_path / "copy"
        text = f"Zürich CA\n{pem}".replace("\n", "\r\n")
        encoded = [text.encode(), pem.encode("utf-8-sig"), text.encode("utf-16"), pem.encode("utf-16")]
        for content in [*encoded, ssl.PEM_cert_to_DER_cert(pem)]:
            ca.write_bytes(content)
            with cluster.client(ca=ca) as client:
                assert client.request("GET", "/v1/topics")["topics"] == []
        for cut in (pem + pem[:12], pem + pem[:100], pem[100:] + pem):
            ca.write_text(cut)
            with fails_with("INVALID"):
                cluster.client(ca=ca)


@pytest.mark.parametrize("content", ["", "text", "0", "-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----"])
def test_a_ca_file_without_a_certificate_is_refused(tmp_path, content):
    (tmp_path / "ca").write_text(content)
    with fails_with("INVALID"):
        logdrive.Client("https://localhost", ca=tmp_path / "ca")


def test_one_dead_connection_retires_the_idle_ones(node, client, relay):
    topic = create_topic(client)
    with node.client(servers=relay.address) as own, ThreadPoolExecutor(5) as threads:
        list(threads.map(own.request, ["GET"] * 5, [f"/v1/topics/{topic}/records?waitMs=200"] * 5))
        relay.forget()
        with fails_with("TIMEOUT"):
            list(own.read(topic, timeout_ms=1))
        eventually(lambda: not any(link.is_forgotten for link in list(relay.links)))
        assert own.append(topic, 1).offset == 0
