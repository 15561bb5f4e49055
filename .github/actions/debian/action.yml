name: Prepare Debian
description: Gives a Debian container with a checkout the servers and tools that the tests need.

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        # The checkout belongs to the user of the runner, and the container runs as root.
        git config --system --add safe.directory "$GITHUB_WORKSPACE"
        apt-get update
        grep -v '^#' test/servers/debian-packages.txt |
          DEBIAN_FRONTEND=noninteractive xargs apt-get install --yes --no-install-recommends iproute2 e2fsprogs
