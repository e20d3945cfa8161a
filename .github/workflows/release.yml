name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/full.yml
  release:
    needs: test
    permissions:
      contents: write
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
      - name: Check that the tag names the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: |
          sudo apt-get update
          sudo apt-get install -y debian-archive-keyring qemu-user-static libc6-arm64-cross
          rustup target add aarch64-unknown-linux-gnu
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" scripts/release --try --output "$RUNNER_TEMP/files"
      - name: Create a draft release
        run: gh release create "$GITHUB_REF_NAME" --draft --notes-file CHANGELOG.md "$RUNNER_TEMP"/files/*
        env:
          GH_TOKEN: ${{ github.token }}
