name: gate
on:
  push:
    branches: ['**']
  pull_request:
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/stages.yml
    with:
      tiers: gate
