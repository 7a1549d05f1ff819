name: Prepare
description: Installs what the scripts of .ci expect in the Rust image. They install the rest themselves.
runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
    - uses: actions/setup-go@v6
      with: {go-version: "1.27", cache: false}
    - uses: actions/setup-node@v6
      with: {node-version: "26"}
    - uses: actions/setup-python@v6
      with: {python-version-file: .python-version}
    - uses: actions/setup-java@v5
      with: {distribution: temurin, java-version: "25"}
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        rustup component add clippy rustfmt
        maven=https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven
        curl --fail --silent --show-error "$maven/3.10.3/apache-maven-3.10.3-bin.tar.gz" | tar --extract --gzip -C /opt
        echo /opt/apache-maven-3.10.3/bin >>"$GITHUB_PATH"
