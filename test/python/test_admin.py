"""Creating topics and queues unless they exist."""

from support.calls import create_topic, fails_with
from support.cluster import Cluster


def test_ensure_topic_creates_a_topic_once_although_the_response_is_lost(node, client, proxy, caplog):
    settings = {"partitions": 2, "replicas": 1, "streams": False, "retention": {"max_age_ms": 3_600_000}}
    proxy.responses_to_lose = 1
    with node.client(servers=proxy.address) as proxied:
        topic = proxied.ensure_topic("ensured", **settings)
    assert (len(topic["partitions"]), topic["retention"]["maxAgeMs"]) == (2, 3_600_000)
    assert client.ensure_topic("ensured", **settings)["id"] == topic["id"]
    assert caplog.messages == []


def test_ensure_topic_enables_streams_and_warns_of_other_differences(client, caplog):
    topic = create_topic(client)
    assert client.ensure_topic(topic, partitions=2, streams=True)["streams"]
    assert caplog.messages == [f"Topic {topic} exists with partitions 1, not 2."]
    with fails_with("INVALID"):
        client.ensure_topic(topic, partitons=2)


def test_ensure_topic_compares_and_updates_trim_deleted(client, caplog):
    def ensure(is_on, **options):
        topic = client.ensure_topic("trimmed", streams=True, retention={"trim_deleted": is_on}, **options)
        return topic["retention"].get("trimDeleted", False)

    assert [ensure(True), ensure(True), ensure(False, update=True)] == [True, True, False]
    assert ensure(True, update=True, lower_retention=True)
    assert caplog.messages == []


def test_ensure_topic_lifts_all_limits_only_for_an_empty_retention(client):
    def age_after(**settings):
        return client.ensure_topic("lifted", **settings)["retention"].get("maxAgeMs")

    assert age_after(retention={"max_age_ms": 100}) == 100
    assert [age_after(), age_after(retention={"max_age_ms": None}), age_after(retention={})] == [100, 100, None]
    assert age_after(retention={"max_age_ms": 100}) is None


def test_ensure_topic_refuses_longer_periods_of_compaction(client):
    for period in ("tombstone_retention_ms", "min_lag_ms"):
        for duration in (5_000, 5_000, 4_000):
            client.ensure_topic(period, compaction={period: duration})
        with fails_with("TOPIC_EXISTS"):
            client.ensure_topic(period, compaction={period: 6_000})


def test_the_defaults_of_a_queue_raise_no_retention(client):
    client.ensure_topic("brief", retention={"max_age_ms": 5_000})
    client.queue("brief")
    assert client.ensure_topic("brief")["retention"]["maxAgeMs"] == 5_000


def test_ensure_topic_compares_and_updates_the_archive(tmp_path, caplog):
    (tmp_path / "store").mkdir()
    with Cluster(tmp_path, flags=("--archive-url", str(tmp_path / "store"))) as node, node.client() as client:
        client.ensure_topic("old")
        assert "archive" not in client.ensure_topic("old", archive={"local_ms": 5})
        assert caplog.messages == ["Topic old exists with archive None, not {'localMs': 5}."]
        client.ensure_topic("old", archive={"local_ms": 5}, update=True)
        topic = client.ensure_topic("old", archive={"local_bytes": 7}, update=True)
        assert topic["archive"] == {"localMs": 5, "localBytes": 7}
        client.ensure_topic("old", archive={"local_ms": 5, "is_paused": False})
        assert len(caplog.messages) == 1


def test_ensure_queue_refuses_other_settings(client):
    topic = create_topic(client)
    for _ in range(2):
        assert client.ensure_queue(topic, "jobs", max_deliveries=3, from_="latest")["maxDeliveries"] == 3
    with fails_with("QUEUE_EXISTS"):
        client.ensure_queue(topic, "jobs", max_deliveries=4)


def test_ensure_queue_updates_only_the_given_settings(client):
    topic = create_topic(client)
    client.ensure_queue(topic, "jobs", max_deliveries=3, hold_ms=5_000)
    queue = client.ensure_queue(topic, "jobs", update=True, max_deliveries=4, jitter_percent=20, from_="latest")
    assert [queue[name] for name in ("maxDeliveries", "jitterPercent", "holdMs", "from")] == [4, 20, 5_000, "earliest"]
    queue = client.ensure_queue(topic, "jobs", update=True, retries="step", max_crashes=2)
    assert (queue["retries"], queue["maxCrashes"]) == ("step", 2)


def test_ensure_topic_makes_irreversible_changes_only_if_told_to(client):
    def ensure(**options):
        topic = client.ensure_topic("updated", partitions=2, retention={"max_records": 20, "max_age_ms": 50}, **options)
        return len(topic["partitions"]), topic["retention"]["maxRecords"], topic["retention"]["maxAgeMs"]

    client.ensure_topic("updated", retention={"max_records": 10, "max_age_ms": 100})
    assert ensure() == (1, 20, 100)
    assert ensure(update=True) == (1, 20, 100)
    assert ensure(update=True, lower_retention=True, add_partitions=True) == (2, 20, 50)
    with fails_with("INVALID"):
        ensure(lower_retention=True)


def test_ensure_topic_is_refused_a_growth_that_can_reorder_keys(client):
    def grow(partitions):
        client.append("grown", 1)
        return len(client.ensure_topic("grown", partitions=partitions, update=True, add_partitions=True)["partitions"])

    client.ensure_topic("grown", partitions=2)
    assert grow(4) == 4
    with fails_with("INVALID") as raised:
        grow(6)
    assert "6 is not a multiple of the 4 partitions" in raised.value.message


def test_delete_topic_takes_the_related_topics_only_if_told_to(client):
    topic = create_topic(client)
    dead_id = client.ensure_topic(f"{topic}.dead")["id"]
    client.delete_topic(topic)
    assert client.ensure_topic(f"{topic}.dead")["id"] == dead_id
    client.delete_topic(topic, with_related=True)
    with fails_with("TOPIC_NOT_FOUND"):
        client.delete_topic(f"{topic}.dead")
