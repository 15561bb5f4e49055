name: Build and start the image
description: Builds deploy/Dockerfile as `scalebus`, and checks that its node starts, names this commit, and stops in order.

runs:
  using: composite
  steps:
    - shell: bash
      run: docker build --file deploy/Dockerfile --build-arg SCALEBUS_BUILD_COMMIT="$(git rev-parse HEAD)" --tag scalebus .
    - shell: bash
      run: |
        docker run --detach --name scalebus --env SCALEBUS_KEY="$(openssl rand -hex 32)" scalebus
        trap 'docker logs scalebus' EXIT
        timeout 60 bash -c 'until docker exec scalebus scalebus members; do sleep 1; done'
        docker exec scalebus scalebus members --json |
          jq --exit-status --arg head "$(git rev-parse HEAD)" '.status == "alive" and .commit == $head[:8]'
        docker stop -t 60 scalebus
        [ "$(docker wait scalebus)" = 0 ]
