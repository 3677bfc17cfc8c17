# Runs all stages with new seeds, and builds the files of a release. It publishes nothing.
# These workflows pass actionlint, but have never run on GitHub.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  new-seeds:
    uses: ./.github/workflows/stages.yml
    with:
      seed: new

  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    # The image is assembled from Debian's packages.
    container: node:20-bookworm
    steps:
      - uses: actions/checkout@v5
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: npm ci && npm run release
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: release
          retention-days: 7
