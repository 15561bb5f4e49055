name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: npm test, ${{ matrix.system }}
    strategy:
      fail-fast: false
      matrix:
        system: [ubuntu-24.04, ubuntu-24.04-arm, macos-latest, windows-latest]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: '26'
          cache: npm
      - run: npm ci
      - run: npm test
      - run: npm run test:set -- medium

  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The servers of the tests are packages of Debian 12. Fault tests make network namespaces and mount disks.
    container:
      image: node:26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          # The tests of compatibility build the previous release from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/debian
      # A push says where its change began. For a pull request, the script finds the branch point.
      - run: bash .ci/run ${BEFORE:+--since "$BEFORE"}
        env:
          BEFORE: ${{ github.event_name == 'push' && github.event.before || '' }}

  image:
    strategy:
      fail-fast: false
      matrix:
        system: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/image
