# Runs .ci/run for each change, and `.ci/run nightly` each night. Both also run on your own machine.
name: CI

on:
  push:
    branches: [main]
    tags: ['v*']
  pull_request:
  schedule:
    - cron: '17 2 * * *'

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # for the commits of the releases
          persist-credentials: false
      # .ci/run switches to these versions.
      - uses: actions/setup-node@v4
        with: { node-version: 22, check-latest: true }
      - run: echo "NODE_22=$(dirname "$(command -v node)")" >>"$GITHUB_ENV"
      - uses: actions/setup-node@v4
        with: { node-version: 24, check-latest: true }
      - run: echo "NODE_24=$(dirname "$(command -v node)")" >>"$GITHUB_ENV"
      - uses: actions/setup-node@v4
        with: { node-version: 20, check-latest: true }
      - run: echo "NODE_20=$(dirname "$(command -v node)")" >>"$GITHUB_ENV"
      # The version of the image.
      - uses: actions/setup-node@v4
        with:
          node-version: 26
          cache: npm
      - uses: actions/setup-go@v5
        with:
          go-version-file: test/checkers/go/go.mod
          cache-dependency-path: test/checkers/go/go.sum
      - name: Install the programs that slow tests use
        run: |
          sudo apt-get update
          sudo apt-get install -y --no-install-recommends age faketime strace nginx-light spin
          node scripts/etcd.js
      # Ubuntu restricts user namespaces, and the tests that need them would be skipped. The second
      # command does what test/system/names/sandbox.ts needs, and fails the job if it cannot.
      - name: Allow user namespaces
        run: |
          sudo sysctl --write kernel.apparmor_restrict_unprivileged_userns=0
          unshare --map-root-user --net --mount --pid --mount-proc --kill-child \
            sh -c 'ip link add probe type bridge && ip address add fd00::1 dev probe'
      - if: github.event_name != 'schedule'
        run: .ci/run
      - if: github.event_name == 'schedule'
        run: .ci/run nightly
      - name: Upgrade from the last release, if there is one
        if: github.event_name == 'schedule'
        run: |
          if release=$(git describe --tags --abbrev=0 --match 'v*' HEAD^); then
            npm run test:upgrade -- "$release"
          fi

  audit:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: npm audit --omit=dev

  # The commands of the README. Slow tests need Linux.
  systems:
    strategy:
      fail-fast: false
      matrix:
        os: [windows-2025, macos-15, ubuntu-24.04-arm]
        node: [26]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: ${{ matrix.node }}
          cache: npm
      - run: npm ci
      - run: npm test
