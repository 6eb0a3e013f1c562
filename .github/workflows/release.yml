# Publishes the release of a tag vVERSION.
name: release
on:
  push:
    tags: ['v*']
permissions:
  contents: read

jobs:
  linux:
    runs-on: ubuntu-24.04
    strategy:
      matrix:
        architecture: [x86_64, aarch64]
    env:
      ARCHITECTURE: ${{ matrix.architecture }}
    steps:
      - uses: actions/checkout@v4
      - name: Check that the tag has the version of the code
        run: grep --line-regexp --fixed-strings "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Build the packages
        run: |
          python3 -m venv "$RUNNER_TEMP/zig"
          "$RUNNER_TEMP/zig/bin/pip" install cargo-zigbuild
          rustup target add "$ARCHITECTURE-unknown-linux-gnu" "$ARCHITECTURE-unknown-linux-musl"
          PATH=$RUNNER_TEMP/zig/bin:$PATH cargo packages --portable "$ARCHITECTURE"
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.architecture }}
          path: target/packages/skep*

  macos:
    runs-on: macos-15
    steps:
      - uses: actions/checkout@v4
      - name: Build the client
        run: |
          cargo build --locked --profile dist --package skep
          tar -C target/dist -czf "skep-client-${GITHUB_REF_NAME#v}-macos-aarch64.tar.gz" skep
      - uses: actions/upload-artifact@v4
        with:
          name: macos
          path: skep-client-*

  publish:
    needs: [linux, macos]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          path: release
          merge-multiple: true
      - name: Attach the files with their checksums
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          cp deploy/install.sh release/
          cd release
          sha256sum install.sh skep* > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes 'See CHANGELOG.md.' ./*
