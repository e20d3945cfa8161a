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
        go-version: "1.27"
        # The tests run as root, so the action could not read what they download.
        cache: false
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: "25"
    - uses: actions/setup-node@v6
      with:
        node-version: "26"
    - uses: actions/setup-python@v6
      with:
        python-version-file: .python-version
    - uses: mamba-org/setup-micromamba@v2
      if: runner.os == 'Linux'
    - run: npm install --global npm@11
      shell: bash
    # The keyring verifies the Debian base of the images. Java 17 runs old versions of Kafka. The benchmarks are
    # in C23, which the runner's default GCC lacks. The macOS runners come with Maven.
    - if: runner.os == 'Linux'
      run: |
        sudo apt-get update
        sudo apt-get install -y --no-install-recommends debian-archive-keyring openjdk-17-jre-headless gcc-14 maven
        sudo update-alternatives --install /usr/bin/cc cc /usr/bin/gcc-14 100
        cd "$RUNNER_TEMP"
        mvn -q dependency:unpack -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin "-DoutputDirectory=$RUNNER_TEMP"
        echo "$RUNNER_TEMP/apache-maven-3.10.3/bin" >> "$GITHUB_PATH"
      shell: bash
