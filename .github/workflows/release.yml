# A tag publishes a release. A manual run builds and tests the same files, and publishes nothing. See
# docs/internals/releasing.md.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - if: github.event_name == 'push'
        run: scripts/release/release-check.sh "$GITHUB_REF_NAME" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"

  test:
    needs: check
    uses: ./.github/workflows/test.yml

  advisories:
    needs: check
    uses: ./.github/workflows/advisories.yml

  linux:
    needs: check
    runs-on: ubuntu-24.04
    container: { image: "rust:1.95-bookworm", options: --privileged --init }
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: ./.github/actions/debian
      # A release is built from the sources alone, so this job has no cache.
      - run: make dist ARCH=x86_64 && make dist ARCH=aarch64
        env:
          DEBEMAIL: ${{ vars.DEBEMAIL }}
      - run: make test-dist STRICT=1
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: linux, path: dist/cluster-host*, if-no-files-found: error }
      - run: make dist-ec2
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: ec2, path: plugins/strategy-ec2/dist/*.so, if-no-files-found: error }

  # Docker has to accept the Dockerfile, in both of its modes, before anything is published.
  docker:
    needs: linux
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - run: docker build --tag cluster-host .
      - run: docker run --rm --entrypoint cluster-host cluster-host strategies gossip
      - name: Run the Compose example
        working-directory: examples/compose
        run: |
          CLUSTER_SECRET=$(openssl rand -hex 32)
          export CLUSTER_SECRET
          docker compose up --build --detach
          docker compose exec -T web cluster-host wait --members 3
          docker compose down
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { name: linux, path: dist }
      - run: |
          docker buildx create --use
          docker buildx build --build-arg FILES=dist --platform linux/amd64,linux/arm64 .

  macos:
    needs: check
    runs-on: macos-15
    # The code has never run on a Mac, so a failure here doesn't hold up a release for Linux.
    continue-on-error: true
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - run: rustup target add x86_64-apple-darwin
      - run: make dist ARCH=aarch64
      - run: make dist ARCH=x86_64
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: macos, path: dist/cluster-host*, if-no-files-found: error }

  archives:
    if: github.event_name == 'push'
    needs: [test, advisories, linux, docker, macos]
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { pattern: "{linux,macos,ec2}", merge-multiple: true }
      - run: sha256sum cluster-host* libstrategy_ec2* > SHA256SUMS
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: checksums, path: SHA256SUMS, overwrite: true }
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          changelog=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See the [changelog]($changelog)." cluster-host* libstrategy_ec2* SHA256SUMS

  # The job `check` has compared GITHUB_REPOSITORY with `repository` in Cargo.toml.
  image:
    needs: archives
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { name: linux, path: dist }
      - env:
          TOKEN: ${{ github.token }}
        run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
      - run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          docker buildx create --use
          docker buildx build --push --build-arg FILES=dist --platform linux/amd64,linux/arm64 \
            --tag "$image:${GITHUB_REF_NAME#v}" --tag "$image:latest" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .

  # `make test-dist` has compiled each packaged crate. With --no-verify, no build script runs next to the token.
  crates:
    needs: archives
    runs-on: ubuntu-24.04
    environment: release
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
        run: cargo publish --workspace --locked --no-verify

  hex:
    needs: archives
    runs-on: ubuntu-24.04
    environment: release
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: erlef/setup-beam@54075bcc5e249e4758d363f27d099f55d843f124 # v1.24.1
        with: { otp-version: "29", elixir-version: "1.20" }
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { name: checksums, path: dist }
      - run: scripts/elixir-package.sh dist/hex --checksums dist/SHA256SUMS
      - run: mix hex.build
        working-directory: dist/hex
      # Compiling the package would download its program, which the documentation doesn't need.
      - name: Build the pages for HexDocs, and fail on a broken reference
        working-directory: dist/hex
        env: { MIX_ENV: docs, CLUSTER_HOST_PLATFORM: none }
        run: mix deps.get && mix docs --warnings-as-errors
      - name: Download the published program, as a user does
        working-directory: dist/hex
        run: mix compile && _build/dev/lib/cluster_host/priv/cluster-host --version
      - working-directory: dist/hex
        env:
          HEX_API_KEY: ${{ secrets.HEX_API_KEY }}
          MIX_ENV: docs
        run: mix hex.publish --yes
