# Pushing the tag v1.2.3 releases version 1.2.3. npm knows a trusted publisher by the name of this file.
name: Release

on:
  push:
    tags: ['v[0-9]*']

permissions:
  contents: read

jobs:
  tag:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Compare the tag with the files
        run: |
          fail() { echo "::error::$1"; exit 1; }
          version="$(node -p "require('./package.json').version")"
          repository="$(node -p "require('./package.json').repository?.url")"
          [ "$GITHUB_REF_NAME" = "v$version" ] || fail "package.json has version $version, so the tag must be v$version"
          grep -qxF "## $version" CHANGELOG.md || fail "add a section $version to CHANGELOG.md"
          wanted="git+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git"
          [ "$repository" = "$wanted" ] || fail "provenance needs $wanted as repository.url in package.json"

  long:
    needs: tag
    uses: ./.github/workflows/long.yml

  image:
    needs: long
    strategy:
      matrix:
        include:
          - { system: ubuntu-24.04, arch: amd64 }
          - { system: ubuntu-24.04-arm, arch: arm64 }
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write # pushes the image
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/image
      - name: Push the image of this processor
        env:
          TOKEN: ${{ github.token }}
          ARCH: ${{ matrix.arch }}
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}-$ARCH"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker tag scalebus "$image"
          docker push "$image"

  publish:
    needs: image
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
      id-token: write # signs the provenance, and logs in to npm
      packages: write # pushes the image
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          # Trusted publishing needs npm 11.5.1 or later.
          node-version: '26'
          registry-url: https://registry.npmjs.org
      - run: npm ci --ignore-scripts
      - name: Give both images one tag
        env:
          TOKEN: ${{ github.token }}
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
      # A version on npm cannot be replaced, so everything else that can fail comes before it.
      - name: Publish the package
        env:
          # Only the first release needs it: a package must exist before it can have a trusted publisher.
          NODE_AUTH_TOKEN: ${{ secrets.NPM_TOKEN }}
        run: npm publish --provenance --access public --tag ${{ contains(github.ref_name, '-') && 'next' || 'latest' }}
