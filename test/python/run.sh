#!/usr/bin/env bash
# Installs the Python client into a fresh virtual environment, then runs ruff, mypy and its tests. Arguments go to pytest.
# The packages of requirements.txt are kept with the other pinned tools, once for each version of Python.
# It needs Python 3.15 or newer ($PYTHON) and `npm install`. The last line is `N passed, N failed`.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
# The tests start many interpreters, which share their bytecode outside the clone.
export PYTHONPYCACHEPREFIX="$work/bytecode"
node bin/build/build-if-needed.cjs

source .ci/env
python="${PYTHON:-python3}"
install=(-m pip install --quiet --disable-pip-version-check --no-compile)
packages_of() { "$1/bin/python" -c 'import sysconfig; print(sysconfig.get_path("purelib"))'; }
kept="$TEST_TOOLS/python-tests/$("$python" -c 'import sys; print(sys.implementation.cache_tag)')"
# The copy of the requirements is made last, so an interrupted installation is repeated.
if [[ ! -x "$kept/bin/python" ]] || ! cmp -s test/python/requirements.txt "$kept/requirements.txt"; then
  "$python" -m venv --clear "$kept"
  "$kept/bin/python" "${install[@]}" -r test/python/requirements.txt
  cp test/python/requirements.txt "$kept"
fi
# Each run has its own copy of the client, because checkouts share the kept packages.
"$python" -m venv --without-pip "$work/venv"
packages_of "$kept" > "$(packages_of "$work/venv")/kept.pth"
"$work/venv/bin/python" "${install[@]}" './src/python[aio]'

passed=0
failed=0
check() {
  echo "> $*"
  if "$kept/bin/$1" "${@:2}"; then passed=$((passed + 1)); else failed=$((failed + 1)); fi
}
check ruff check
check ruff format --check
check mypy --strict --cache-dir "$kept/mypy-cache" src/python/logdrive

echo '> pytest'
code=0
# The tests wait for real time, so three processes keep two cores busy.
"$work/venv/bin/python" -m pytest -c test/python/pytest.ini --quiet --color=no -rfEs --no-fold-skipped \
  --numprocesses 3 --dist loadfile test/python "$@" | tee "$work/log" || code=1
count() { tail -n 1 "$work/log" | grep -oE "[0-9]+ $1" | grep -oE '[0-9]+' || echo 0; }
passed=$((passed + $(count passed)))
failed_tests=$(($(count failed) + $(count error)))
# A crashed runner is a failure that no test counts.
failed=$((failed + (failed_tests > 0 ? failed_tests : code)))
skipped="$(count skipped)"

if [[ "$skipped" == 0 ]]; then echo "$passed passed, $failed failed"; else echo "$passed passed, $failed failed, $skipped skipped"; fi
[[ "$failed" == 0 ]]
