name: Prepare Debian
description: Gives a Debian container with a checkout what `.ci/run` needs to install the servers of the tests.

runs:
  using: composite
  steps:
    # The checkout belongs to the user of the runner, and the container runs as root.
    - shell: bash
      run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
    # Debian's own versions of these languages are too old.
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: '25'
    - uses: actions/setup-go@v6
      with:
        go-version-file: bench/peers/go/go.mod
        cache: false
    - uses: actions/setup-python@v6
      with:
        python-version-file: .python-version
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
