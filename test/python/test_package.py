"""The installed package, the example of its manual, and its benchmark."""

import importlib.metadata
import json
import re
import shutil
import subprocess
import sys

import pytest

from support.cluster import Cluster, free_ports
from support.processes import DEADLINE, ROOT, output_of, run_typescript, running, save_examples

pytestmark = pytest.mark.extra


def pip_install(source, target, cwd):
    """A deadline would race the package index and the build. pip limits its own waits for the network."""
    flags = ["--quiet", "--disable-pip-version-check", "--target", target]
    subprocess.run([sys.executable, "-m", "pip", "install", *flags, source], cwd=cwd, check=True)


def test_the_package_has_the_version_of_the_project_and_no_dependencies():
    assert importlib.metadata.version("logdrive") == json.loads((ROOT / "package.json").read_text())["version"]
    assert all('extra == "aio"' in requirement for requirement in importlib.metadata.requires("logdrive"))


@pytest.mark.parametrize("source", ["./src/python", "git+{url}#subdirectory=src/python"])
def test_pip_installs_it_and_leaves_the_clone_unchanged(tmp_path, source):
    clone, target = tmp_path / "clone", tmp_path / "target"
    shutil.copytree(ROOT / "src/python", clone / "src/python")
    git = ["git", "-C", clone, "-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgsign=false"]
    for command in (["init"], ["add", "."], ["commit", "--message", "test"]):
        output_of(*git, *command)
    pip_install(source.format(url=clone.as_uri()), target, cwd=clone)
    assert output_of(*git, "status", "--porcelain", "--ignored") == ""
    assert (target / "logdrive/py.typed").exists()
    # -S hides all other installed packages.
    location = output_of(sys.executable, "-S", "-c", "import logdrive; print(logdrive.__file__)", cwd=target)
    assert location.startswith(str(target.resolve()))


def test_the_npm_package_has_the_source_of_a_wheel_with_the_license(tmp_path):
    shutil.copytree(ROOT / "src/python", tmp_path / "src/python")
    manifest = json.loads((ROOT / "package.json").read_text())
    (tmp_path / "package.json").write_text(json.dumps({name: manifest[name] for name in ("name", "version", "files")}))
    output_of("tar", "-xzf", output_of("npm", "pack", "--silent", cwd=tmp_path).strip(), cwd=tmp_path)
    pip_install("./package/src/python", "target", cwd=tmp_path)
    [installed_license] = tmp_path.glob("target/logdrive-*.dist-info/licenses/LICENSE")
    assert installed_license.read_text() == (ROOT / "LICENSE").read_text()
    command = [sys.executable, "-S", "-c", "import logdrive.aio"]
    assert b"with the extra [aio]" in subprocess.run(command, cwd=tmp_path / "target", capture_output=True).stderr


def test_the_example_of_the_manual_shows_the_result_in_a_browser(tmp_path):
    chromium = "import { findChromium, launchChromium } from './test/e2e/support/chromium.ts';"
    if not run_typescript(chromium + "console.log(findChromium() ?? '')"):
        pytest.skip("Chromium is not installed")
    save_examples(tmp_path)
    (tmp_path / "node_modules").mkdir()
    (tmp_path / "node_modules/logdrive").symlink_to(ROOT)
    [port] = free_ports(1)
    origin = f"http://localhost:{port}"
    visit = """
        const browser = await launchChromium(findChromium());
        try {
          const page = await browser.newPage();
          await page.goto(process.argv[2]);
          await page.fill('input', 'to be or not to be');
          await page.click('button');
          await page.getByText('Done.').waitFor();
          console.log(await page.textContent('pre'));
        } finally {
          await browser.close();
        }
    """
    with Cluster(tmp_path, flags=["--http-origins", origin]) as cluster:
        env = {**cluster.env, "PORT": str(port)}
        with running("node", "app.mjs", cwd=tmp_path, env=env, stdout=subprocess.PIPE) as app:
            assert app.stdout.readline() == f"{origin}\n"
            with running(sys.executable, "worker.py", cwd=tmp_path, env=env) as worker:
                assert run_typescript(chromium + visit, origin) == "to: 2\nbe: 2\nor: 1\nnot: 1\nDone."
                worker.terminate()
                assert worker.wait(DEADLINE) == 0


def test_the_benchmark_prints_its_figures(node):
    output = output_of(sys.executable, "bench/python/cpu.py", "--records", "1000", "--jobs", "100", env=node.env)
    assert re.findall(r"^(\w+) +[\d.]+ ", output, re.MULTILINE) == ["append", "read", "work", "aio"]
