name: Prepare Debian
description: Gives a Debian container with a checkout what `.ci/run` needs to install the servers of the tests.

runs:
  using: composite
  steps:
    # The checkout belongs to the user of the runner, and the container runs as root.
    - shell: bash
      run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
