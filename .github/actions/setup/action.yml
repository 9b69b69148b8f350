name: Set up
description: Installs Go, micromamba and the programs that the tests need.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with: {go-version: "1.26", check-latest: true}
    - uses: mamba-org/setup-micromamba@v3
      with: {init-shell: none}
    - run: .ci/setup
      shell: bash
