# `scripts/test --full`, in the parts of tests/parts.txt, on one build and with one seed.
name: All tests
on:
  workflow_call:
    inputs:
      seed:
        description: The seed that an earlier run printed; empty for a new one
        type: string
        default: ""
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    outputs:
      parts: ${{ steps.plan.outputs.parts }}
      seed: ${{ steps.plan.outputs.seed }}
    steps:
      - uses: actions/checkout@v6
      - uses: ./.github/actions/toolchains
      - id: plan
        env:
          SEED: ${{ inputs.seed }}
        run: |
          seed=${SEED:-$((SRANDOM % 999999999 + 1))}
          scripts/test --full --seed "$seed" --list
          tests/check-parts
          count=$(grep -c '^[a-z]' tests/parts.txt)
          echo "parts=$(jq -cn --argjson count "$count" '[range($count) | "\(. + 1)/\($count)"]')" >> "$GITHUB_OUTPUT"
          echo "seed=$seed" >> "$GITHUB_OUTPUT"
          echo "Repeat a step with: scripts/test --full --seed $seed NAME" | tee -a "$GITHUB_STEP_SUMMARY"
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" scripts/test --full release-build
      # An artifact does not keep file modes.
      - run: find target/debug target/release -maxdepth 1 -type f -executable | tar -cf "$RUNNER_TEMP/build.tar" -T -
      - uses: actions/upload-artifact@v7
        with:
          name: build
          path: ${{ runner.temp }}/build.tar
          retention-days: 7
  part:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.build.outputs.parts) }}
    steps:
      - uses: actions/checkout@v6
        with:
          # The upgrade tests build the last release.
          fetch-depth: 0
      - uses: ./.github/actions/toolchains
      - uses: actions/download-artifact@v7
        with:
          name: build
          path: ${{ runner.temp }}
      - run: |
          tar -xf "$RUNNER_TEMP/build.tar" -C "$RUNNER_TEMP"
          sudo apt-get install -y qemu-user-static libc6-arm64-cross
          rustup target add aarch64-unknown-linux-gnu
      # The tests mount disks and create network namespaces.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" scripts/test --full --part "$PART" --seed "$RUN_SEED"
        env:
          PART: ${{ matrix.part }}
          RUN_SEED: ${{ needs.build.outputs.seed }}
          NODE_BINARY: ${{ runner.temp }}/target/release/vltava
          NODE_EXAMPLES: ${{ runner.temp }}/target/debug
      - if: failure()
        run: sudo find /tmp/vltava-* -type f \( -name '*.txt' -o -name console.log -o -path '/tmp/vltava-test-*.log' \) ! -path '/tmp/vltava-clients/*' | sudo tar -czf "$RUNNER_TEMP/logs.tar.gz" -T -
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ strategy.job-index }}
          path: ${{ runner.temp }}/logs.tar.gz
