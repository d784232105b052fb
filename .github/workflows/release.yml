# A tag such as v0.3.0 publishes that version: the packages logdrive and logdrive-client to npm, and the image to ghcr.io.
# npmjs.com must name this workflow as a trusted publisher of both packages, so that no token is needed.
# After a failure, run it again: it skips what is published.
# docs/internals/contributing.md describes the first publication.
name: release
on:
  push:
    tags: ['v*']
permissions:
  contents: read
jobs:
  version:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - run: .ci/release check "$GITHUB_REF_NAME"

  test:
    needs: version
    uses: ./.github/workflows/stages.yml
    with:
      tiers: gate|all
      scale: '1'

  # No job needs this one: a random seed can find an old fault at any time.
  advisory:
    needs: version
    uses: ./.github/workflows/stages.yml
    with:
      tiers: advisory
      scale: '1'

  packages:
    needs: test
    runs-on: ubuntu-latest
    permissions:
      contents: read
      id-token: write
    outputs:
      channel: ${{ steps.channel.outputs.name }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 26
          registry-url: https://registry.npmjs.org
      # npm compares the repository of a package with that of this run.
      - run: npm pkg set "repository=github:$GITHUB_REPOSITORY"
      - run: npm ci --ignore-scripts
      - run: npm run client-package
      - run: .ci/release publish . dist/client-package
      - id: channel
        run: |
          name="$(.ci/release channel)"
          echo "name=$name" >> "$GITHUB_OUTPUT"

  image:
    needs: packages
    runs-on: ubuntu-latest
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v4
      - uses: docker/setup-qemu-action@v3 # for arm64
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - uses: docker/metadata-action@v5
        id: names
        with:
          images: ghcr.io/${{ github.repository }}
          flavor: latest=false
          tags: |
            type=semver,pattern={{version}}
            type=raw,value=${{ needs.packages.outputs.channel }}
      - uses: docker/build-push-action@v6
        with:
          context: .
          file: docs/deploy/Dockerfile
          platforms: linux/amd64,linux/arm64
          tags: ${{ steps.names.outputs.tags }}
          labels: ${{ steps.names.outputs.labels }}
          push: true
          sbom: true
          provenance: mode=max
