name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: nightly

jobs:
  nightly:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade test builds the previous release from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
      # The crash tests mount file systems, which needs root.
      - run: sudo --preserve-env env PATH="$PATH" HOME="$HOME" make --keep-going nightly
        env:
          ADVISORY_DB_REQUIRED: "1"
