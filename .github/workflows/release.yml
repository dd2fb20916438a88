# Publishes a version when its tag is pushed. See docs/contributing/release.md.
# Jobs that install our dependencies have no credentials, and no job reads a cache. All jobs use
# only GitHub's own actions, and the Docker, Helm and gh of the runner.
name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

concurrency: release

defaults:
  run:
    shell: bash

env:
  REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}
  IMAGE_REGISTRY: ${{ vars.IMAGE_REGISTRY }}
  NPM_REGISTRY: ${{ vars.NPM_REGISTRY }}
  NPM: npm@12.2.3
  # Go verifies the source against its checksum database.
  SYFT: github.com/anchore/syft/cmd/syft@v1.44.0

jobs:
  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - run: go install "$SYFT"
      - run: npm ci --ignore-scripts
      - run: scripts/release notes
      - run: scripts/release chart
      - run: scripts/release package
      - run: npm test
      - uses: actions/upload-artifact@v4
        with:
          name: release-package
          path: release

  # The Dockerfile runs the server to fill the compile cache, so each image is built natively.
  image:
    strategy:
      matrix:
        include:
          - { architecture: amd64, os: ubuntu-24.04 }
          - { architecture: arm64, os: ubuntu-24.04-arm }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    env:
      # An attestation would turn the image into an index, which `docker manifest` rejects.
      BUILDX_NO_DEFAULT_ATTESTATIONS: 1
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - run: go install "$SYFT"
      - run: scripts/release image ${{ matrix.architecture }}
      - uses: actions/upload-artifact@v4
        with:
          name: release-${{ matrix.architecture }}
          path: release

  site:
    uses: ./.github/workflows/site.yml

  # The release stays private in this job. For a new package, npm publishes a placeholder version.
  stage:
    needs: [package, image, site]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: npm
    permissions:
      contents: read
      packages: read
      id-token: write # for npm's provenance and trusted publishing
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
          registry-url: ${{ env.NPM_REGISTRY }}
      - uses: actions/download-artifact@v4
        with:
          pattern: release-*
          merge-multiple: true
          path: release
      - name: Check that the image registry accepts this workflow
        env:
          TOKEN: ${{ github.token }}
        run: docker login "${IMAGE_REGISTRY%%/*}" -u "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
      - run: npm install --global --ignore-scripts "$NPM"
      - run: scripts/release stage
        env:
          # A secret of the environment. Only the first release needs it.
          NODE_AUTH_TOKEN: ${{ secrets.NPM_TOKEN }}

  # The environment waits for a maintainer, who first approves the package on npm.
  publish:
    needs: stage
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    outputs:
      is-current: ${{ steps.announce.outputs.is-current }}
    permissions:
      contents: write # for the release
      packages: write # for the image and the chart
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          pattern: release-*
          merge-multiple: true
          path: release
      - name: Log in to the image registry
        env:
          TOKEN: ${{ github.token }}
        run: |
          host=${IMAGE_REGISTRY%%/*}
          docker login "$host" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login "$host" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
      - run: scripts/release publish
      - id: announce
        run: scripts/release announce
        env:
          GH_TOKEN: ${{ github.token }}

  deploy-site:
    needs: publish
    if: needs.publish.outputs.is-current == 'true'
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    permissions:
      pages: write
      id-token: write
    steps:
      - id: deploy
        uses: actions/deploy-pages@v4
