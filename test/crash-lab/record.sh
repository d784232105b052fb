#!/bin/sh
# Runs the crash lab with the given flags, and replaces the run in results.md with this one, even if it was not good.
set -eu
folder=$(mktemp -d)
trap 'rm -r "$folder"' EXIT

status=0
npm run --silent crash-lab -- "$@" --ledger "$folder/ledger.jsonl" || status=$?
# A lab that could not start, or was interrupted, has written no report.
[ -s "$folder/ledger.jsonl" ] || exit "$status"

cp "$folder/ledger.jsonl" test/crash-lab/ledger.jsonl
# Both tests write the same page, so they must not run at once.
UPDATE_DOCS=1 npx vitest run --maxWorkers 1 test/crash-lab/results.test.ts test/crash-lab/survival/survival.test.ts
exit "$status"
