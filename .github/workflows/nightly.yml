# Runs every stage of .ci/stages. The gate uses Node.js 24, so this uses the oldest supported version.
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
      node: '20'

  # The bundles contain development dependencies, so those are audited too.
  audit:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - run: npm audit
