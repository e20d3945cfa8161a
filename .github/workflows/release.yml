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
  macos:
    needs: version
    uses: ./.github/workflows/macos.yml
  # This job runs the build scripts of all dependencies as root, so its token cannot write.
  files:
    needs: [version, macos]
    # A failure on macOS only leaves that binary out. Each later job must say so too, or it would be skipped.
    if: ${{ !cancelled() && needs.version.result == 'success' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v6
      - uses: ./.github/actions/toolchains
      - run: |
          sudo apt-get install -y qemu-user-static libc6-arm64-cross
          rustup target add aarch64-unknown-linux-gnu
      - uses: actions/download-artifact@v7
        with:
          pattern: macos-*
          merge-multiple: true
          path: ${{ runner.temp }}/macos
      # One call packs all binaries, since the Maven artifact depends on those of its call.
      - run: |
          macos=()
          for arch in amd64 arm64; do
            if [ -f "$RUNNER_TEMP/macos/$arch" ]; then
              macos+=("--macos-binary=$arch=$RUNNER_TEMP/macos/$arch")
            else
              echo "::warning::The test packages have no binary for macOS on $arch, as its job failed."
            fi
          done
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" \
            scripts/release --pgo --try --image "ghcr.io/$GITHUB_REPOSITORY" --output "$RUNNER_TEMP/files" "${macos[@]}"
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
    if: ${{ !cancelled() && needs.test.result == 'success' && needs.files.result == 'success' }}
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
    if: ${{ !cancelled() && needs.test.result == 'success' && needs.files.result == 'success' }}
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
          python-version-file: .python-version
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
