# A tag vVERSION runs the release gate and the tests on Linux and macOS, builds the packages, images and chart, pushes
# the last two to the repository's registry, and drafts a release. A manual run on a branch publishes nothing.
name: release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  chart:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_TYPE" = tag ] && [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::the tag is $GITHUB_REF_NAME, but Cargo.toml has the version $version"
            exit 1
          fi
          echo "VERSION=$version" >>"$GITHUB_ENV"
      - name: Package the chart
        run: |
          sed -i "s|localhost/dulse|ghcr.io/${GITHUB_REPOSITORY,,}|" scripts/deploy/chart/values.yaml
          helm lint --strict scripts/deploy/chart
          helm package scripts/deploy/chart --version "$VERSION" --app-version "$VERSION"
      - uses: actions/upload-artifact@v4
        with:
          name: package-chart
          path: dulse-*.tgz
          if-no-files-found: error

  gate:
    needs: chart
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade builds the last release.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/check-tools
      # The pinned versions of these two are Debian's.
      - run: >-
          sudo env "PATH=$PATH" "HOME=$HOME" PGBACKREST=/usr/bin/pgbackrest DOCKER_REGISTRY=/usr/bin/docker-registry
          scripts/check release

  test:
    needs: chart
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install
      # Some tests run many servers in one process, and macOS allows it 256 files.
      - run: ulimit -n 10240 && cargo test --workspace --locked --no-fail-fast
      - run: ulimit -n 10240 && cargo test --workspace --locked --no-fail-fast --tests -- --ignored scenario_

  build-macos:
    needs: chart
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the toolchain
        run: |
          command -v gtar || brew install gnu-tar
          rustup toolchain install
      - name: Build the tarball and the wheel
        run: scripts/package.sh
      - name: Store a file with each
        run: |
          cd "$RUNNER_TEMP"
          tar -xf "$GITHUB_WORKSPACE"/target/package/dulse-*.tar.gz
          python3 -m venv venv
          venv/bin/pip install --no-index "$GITHUB_WORKSPACE"/target/package/dulse-*.whl
          head -c 100000 /dev/urandom >file
          for dulse in dulse-*-macos/bin/dulse venv/bin/dulse; do
            "$dulse" server --dir "$(mktemp -d)" &
            "$dulse" cluster wait --healthy --servers 1
            url=$(curl -fsS -F file=@file http://127.0.0.1:9333/submit | jq -r .fileUrl)
            curl -fsS "http://$url" | cmp - file
            kill $!
            wait $!
          done
      - uses: actions/upload-artifact@v4
        with:
          name: package-macos
          path: target/package/dulse-*
          if-no-files-found: error

  build-linux:
    needs: chart
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the toolchain
        run: |
          sudo apt-get update
          sudo apt-get install --yes musl-tools python3-venv
          rustup toolchain install
          rustup target add "$(uname -m)-unknown-linux-musl"
      - name: Build the tarball and the wheel
        run: scripts/package.sh
      - name: Store a file with each
        run: sudo scripts/check-package.sh
      - name: Build the images
        run: |
          options=(
            --file scripts/deploy/Containerfile
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
            --label "org.opencontainers.image.revision=$GITHUB_SHA"
          )
          docker build "${options[@]}" --tag "dulse:$ARCH" target/package
          docker build "${options[@]}" --tag "dulse-minio:$ARCH" --target minio target/package
          docker save --output "images-$ARCH.tar" "dulse:$ARCH" "dulse-minio:$ARCH"
      - name: Start each image
        run: |
          for image in dulse dulse-minio; do
            docker run --detach --name "$image" "$image:$ARCH"
            docker exec "$image" dulse cluster wait --healthy --servers 1
          done
          docker exec dulse-minio mc ready local
      - name: Create a bucket with the image's mc
        run: |
          docker exec dulse-minio sh -ec '
            eval "$(dulse s3 env --endpoint http://127.0.0.1:9000)"
            mc alias set store http://127.0.0.1:9000 "$AWS_ACCESS_KEY_ID" "$AWS_SECRET_ACCESS_KEY"
            mc mb store/uploads'
      - uses: actions/upload-artifact@v4
        with:
          name: package-${{ matrix.arch }}
          path: target/package/dulse-*
          if-no-files-found: error
      - uses: actions/upload-artifact@v4
        with:
          name: images-${{ matrix.arch }}
          path: images-*.tar
          if-no-files-found: error

  publish:
    if: github.ref_type == 'tag'
    needs: [gate, test, build-linux, build-macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v5
        with:
          merge-multiple: true
      - name: Push the images
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker load --input images-amd64.tar
          docker load --input images-arm64.tar
          for variant in "" -minio; do
            image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}$variant
            for arch in amd64 arm64; do
              docker tag "dulse$variant:$arch" "$image-$arch"
              docker push "$image-$arch"
            done
            docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
            digest=$(docker buildx imagetools inspect "$image" --format '{{json .Manifest}}' | jq -r .digest)
            echo "$image@$digest" >>IMAGES
          done
      - name: Push the chart
        run: |
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm push dulse-*.tgz "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"
      - name: Draft the release
        run: |
          sha256sum dulse-* IMAGES >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." dulse-* IMAGES SHA256SUMS
