"""Child processes, and waiting for what they do."""

import contextlib
import os
import re
import subprocess
import time
from pathlib import Path

ROOT = Path(__file__).parents[3]
PROGRAMS = ROOT / "test/python/programs"
MANUAL = ROOT / "docs/other-languages.md"
DEADLINE = 60


def eventually(condition):
    """Return the first true result of `condition`."""
    deadline = time.monotonic() + DEADLINE
    while not (result := condition()):
        assert time.monotonic() < deadline, "The condition did not come true in time."
        time.sleep(0.02)
    return result


@contextlib.contextmanager
def running(*command, env=None, **options):
    """Run a program, and kill it at the end of the block."""
    with subprocess.Popen(command, env={**os.environ, **(env or {})}, text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def output_of(*command, env=None, **options):
    options = {"cwd": ROOT, "text": True, "timeout": 2 * DEADLINE, **options}
    return subprocess.check_output(command, env={**os.environ, **(env or {})}, **options)


def save_examples(directory):
    """Write the files that the manual lists."""
    manual = MANUAL.read_text()
    for name, code in re.findall(r"^`(\w+\.\w+)`[^`]*:\n\n```\w+\n(.*?)^```", manual, re.MULTILINE | re.DOTALL):
        (directory / name).write_text(code)


def run_typescript(source, *arguments):
    """Run a module that imports the support code of the TypeScript tests, and return what it prints."""
    flags = ["--bundle", "--platform=node", "--format=esm", "--packages=external", "--target=node26"]
    bundle = output_of("node_modules/.bin/esbuild", *flags, "--log-level=error", input=source)
    return output_of("node", "--input-type=module", "-", *arguments, input=bundle).strip()
