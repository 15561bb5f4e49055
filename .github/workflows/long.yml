name: Long tests

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  long:
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3, 4]
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # The same container as the job `checks` of ci.yml.
    container:
      image: node:26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/debian
      - run: bash .ci/run --long --part ${{ matrix.part }}/${{ strategy.job-total }}

  # The gates above repeat fixed seeds, so that a change alone decides whether they pass. This job tries new ones.
  # Each failure prints the command that replays it.
  new-seeds:
    if: github.event_name == 'schedule'
    strategy:
      fail-fast: false
      matrix:
        search:
          - sim -- --seconds 300 --part 1/2
          - sim -- --seconds 300 --part 2/2
          - compare -- --seeds 100 --shrink
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: node:26-bookworm
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: npm ci
      # Each run has a range of its own. No scenario gets through 100,000 seeds in five minutes.
      - run: npm run ${{ matrix.search }} --from $((100000000 + GITHUB_RUN_NUMBER * 100000))
