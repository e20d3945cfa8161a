name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v6
      - name: Check that the tag names the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
  test:
    needs: version
    uses: ./.github/workflows/full.yml
  # This job runs the build scripts of all dependencies as root, so its token cannot write.
  files:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v6
      - uses: ./.github/actions/toolchains
      - run: |
          sudo apt-get install -y qemu-user-static libc6-arm64-cross
          rustup target add aarch64-unknown-linux-gnu
      - run: >-
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME"
          scripts/release --pgo --try --image "ghcr.io/$GITHUB_REPOSITORY" --output "$RUNNER_TEMP/files"
        env:
          DEBEMAIL: ${{ vars.DEBEMAIL }}
      - uses: actions/upload-artifact@v7
        with:
          name: files
          path: ${{ runner.temp }}/files
          if-no-files-found: error
          compression-level: 0
          retention-days: 7
  # The two jobs that write can be run again separately, on the same files.
  draft:
    needs: [test, files]
    permissions:
      contents: write
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v7
        with:
          name: files
          path: ${{ runner.temp }}/files
      - name: Create a draft release
        run: gh release create "$GITHUB_REF_NAME" --draft --notes-file CHANGELOG.md "$RUNNER_TEMP"/files/*
        env:
          GH_TOKEN: ${{ github.token }}
  publish:
    needs: [test, files]
    permissions:
      contents: read
      packages: write
    # Two releases at once could leave `latest` on the older one.
    concurrency: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/download-artifact@v7
        with:
          name: files
          path: ${{ runner.temp }}/files
      - name: Push the image and the chart
        run: scripts/publish "$RUNNER_TEMP/files"
        env:
          REGISTRY_USER: ${{ github.actor }}
          REGISTRY_PASSWORD: ${{ github.token }}
