name: Toolchains
description: Installs the toolchains of scripts/test and scripts/release, so that the runner's image does not choose their versions.
runs:
  using: composite
  steps:
    # The version in rust-toolchain.toml. rustup 1.30 no longer installs it on first use.
    - run: rustup toolchain install --no-self-update
      shell: bash
    - uses: actions/setup-go@v6
      with:
        go-version: "1.26"
        # The tests run as root, so the action could not read what they download.
        cache: false
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: "17"
    - uses: actions/setup-node@v6
      with:
        node-version: "20"
    - uses: actions/setup-python@v6
      with:
        python-version: "3.11"
    - uses: mamba-org/setup-micromamba@v2
      if: runner.os == 'Linux'
    - run: npm install --global npm@11
      shell: bash
    # The keyring verifies the Debian base of the images. The macOS runners come with Maven.
    - if: runner.os == 'Linux'
      run: |
        sudo apt-get update
        sudo apt-get install -y --no-install-recommends debian-archive-keyring maven
      shell: bash
