# Builds the server for macOS, packs it into the three test packages, and runs their READMEs' examples.
# A binary becomes an artifact, and so can be released, only if those pass.
name: macOS
on:
  workflow_call:
  workflow_dispatch:
permissions:
  contents: read
jobs:
  packages:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { arch: arm64, runner: macos-15 }
          - { arch: amd64, runner: macos-15-intel }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
      - uses: ./.github/actions/toolchains
      - run: scripts/build
        env:
          # As in the wheels' names.
          MACOSX_DEPLOYMENT_TARGET: "11.0"
      - run: tests/system/run tests/system/embedding-tests --examples
        env:
          NODE_BINARY: ${{ github.workspace }}/target/release/vltava
      - run: cp target/release/vltava "$RUNNER_TEMP/${{ matrix.arch }}"
      - uses: actions/upload-artifact@v7
        with:
          name: macos-${{ matrix.arch }}
          path: ${{ runner.temp }}/${{ matrix.arch }}
          if-no-files-found: error
          retention-days: 7
