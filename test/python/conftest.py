import os
from collections import Counter

import pytest

from support.cluster import Cluster
from support.processes import run_typescript
from support.proxy import Proxy
from support.relay import Relay

for name in ("LOGDRIVE_TOKEN", "LOGDRIVE_CA"):
    os.environ.pop(name, None)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    """Escapes lone surrogates in captured output, because xdist cannot send them between processes."""
    report = yield
    report.sections = [(title, text.encode(errors="backslashreplace").decode()) for title, text in report.sections]
    return report


def pytest_terminal_summary(terminalreporter):
    """Ends a stage of .ci/run with its slowest files."""
    stage = os.environ.get("TEST_STAGE")
    if stage is None:
        return
    seconds = Counter()
    for reports in terminalreporter.stats.values():
        for report in reports:
            if isinstance(report, pytest.TestReport):
                seconds[report.fspath] += report.duration
    terminalreporter.write_line(f"Slowest files of the stage {stage}:")
    for path, total in seconds.most_common(10):
        terminalreporter.write_line(f"{total:7.1f} s  test/python/{path}")


@pytest.fixture(scope="session")
def node(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("node")) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def previous_node(tmp_path_factory):
    """A node of the previous release."""
    source = """
        import { hasReleased, Released } from './test/support/released.ts';
        if (hasReleased) console.log((await Released.build()).executable);
    """
    executable = run_typescript(source)
    if not executable:
        pytest.skip("this clone has no history to build the release from")
    with Cluster(tmp_path_factory.mktemp("previous"), executable=executable) as cluster:
        yield cluster


@pytest.fixture
def client(node):
    with node.client() as client:
        yield client


@pytest.fixture
def proxy(node):
    with Proxy(node.ports["n1"]) as proxy:
        yield proxy


@pytest.fixture
def relay(node):
    with Relay(node.ports["n1"]) as relay:
        yield relay


@pytest.fixture
def proxied(node, proxy):
    """A client whose requests pass the proxy."""
    with node.client(servers=proxy.address) as client:
        yield client
