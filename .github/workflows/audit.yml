name: Vulnerability check

on:
  schedule:
    - cron: '41 5 * * *'
  pull_request:
    paths: [package-lock.json]
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  audit:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 24
      # The workspaces in packages/ declare every library that reaches users. Some bundled ones are
      # development dependencies.
      - run: npm audit --workspaces --workspace packages --include dev
