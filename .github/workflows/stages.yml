# Runs one job for each stage of .ci/stages in the given tiers. The other workflows call it.
name: stages
on:
  workflow_call:
    inputs:
      tiers:
        description: The tiers, separated by |
        type: string
        required: true
      scale:
        description: TEST_SCALE
        type: string
        default: '0.1'
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-latest
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        env:
          TIERS: ${{ inputs.tiers }}
        run: |
          stages="$(grep -E "^[a-z-]+ +($TIERS) " .ci/stages | jq --raw-input --null-input --compact-output '[inputs | split(" ")[0]]')"
          echo "stages=$stages" >> "$GITHUB_OUTPUT"

  stage:
    name: ${{ matrix.stage }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
    runs-on: ubuntu-latest
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # tests build the released versions from the history
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/setup-python@v6
        with:
          python-version: '3.15'
      - uses: mamba-org/setup-micromamba@v2 # for .ci/install-tools
      # Tests of namespaces and full disks need root.
      - env:
          STAGE: ${{ matrix.stage }}
          SCALE: ${{ inputs.scale }}
        run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo env "PATH=$PATH" "TEST_SCALE=$SCALE" .ci/run "$STAGE"
