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
