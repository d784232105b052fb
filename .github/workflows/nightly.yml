# Runs every stage of .ci/stages.
name: nightly
on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/stages.yml
    with:
      tiers: gate|all|advisory

  # The stage `platforms` has only stand-ins for these machines. Until a job has passed once, its failure is advisory.
  machines:
    strategy:
      fail-fast: false
      matrix:
        machine: [windows-latest, macos-latest, ubuntu-24.04-arm]
    runs-on: ${{ matrix.machine }}
    continue-on-error: true
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: npm install
      - run: npx vitest run test/platforms/workflow.long.test.ts
        env:
          TEST_PLATFORMS: native
          TEST_SCALE: '0.1'
      - run: npm test
        if: ${{ !cancelled() }}

  # The bundles contain development dependencies, so those are audited too.
  audit:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - run: npm audit

  # Each night takes another slice, so every mutant runs about once a month.
  mutants:
    runs-on: ubuntu-latest
    timeout-minutes: 330
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: npm ci
      - run: npm run mutants -- --slice 15 --minutes 15
