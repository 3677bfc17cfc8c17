# Runs each stage of .ci/run as a job. What a stage does is defined in scripts/ci/stages.ts, never here.
# These workflows pass actionlint, but have never run on GitHub.
name: stages

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      seed:
        type: string
        required: true

permissions:
  contents: read

env:
  SEED: ${{ inputs.seed || '1' }}

jobs:
  node-only:
    strategy:
      fail-fast: false
      matrix:
        stage: [check, slow]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: .ci/run ${{ matrix.stage }}

  with-peers:
    strategy:
      fail-fast: false
      matrix:
        stage: [fuzz, interop, procedures, conformance, bench]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The cases take packages from Debian 12, and create namespaces, volumes and cgroups.
    container:
      image: node:26-bookworm
      options: --privileged --init --cgroupns=host
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade case builds an earlier commit.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v6
        with:
          go-version-file: interop/go/go.mod
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        if: matrix.stage == 'interop'
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/cache@v4
        with:
          path: /var/cache/cairn
          key: peers-${{ matrix.stage }}-${{ hashFiles('interop/**/go.sum', 'interop/**/*.go', 'interop/clients/**') }}
          restore-keys: peers-${{ matrix.stage }}-
      - run: .ci/run ${{ matrix.stage }} --seed "$SEED"
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-${{ matrix.stage }}
          path: .cache/failed
          include-hidden-files: true

  # GitHub's runners have only cgroup v2. To run this job, set the repository variable NODES_RUNNER to the label of a
  # runner of your own. It runs as root, so it never takes pull requests.
  nodes:
    if: vars.NODES_RUNNER != '' && github.event_name != 'pull_request'
    runs-on: ${{ vars.NODES_RUNNER }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - run: .ci/run nodes --seed "$SEED"
