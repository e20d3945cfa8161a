name: Nightly
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: The seed that an earlier run printed; empty for a new one
        type: string
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/full.yml
    with:
      seed: ${{ inputs.seed }}
  macos:
    uses: ./.github/workflows/macos.yml
  # Not a step of scripts/test: it needs RustSec's database, and its result changes without a commit.
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - uses: ./.github/actions/toolchains
      - run: |
          source scripts/provide.sh
          provide cargo-deny 0.19.0
          cargo-deny check advisories
