name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # .ci/setup installs Debian packages as root, and fault tests create namespaces and mounts.
    container:
      image: node:20-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      # .ci/setup uses Go to build the latest etcd and Porcupine, and to download etcd's Raft test scripts.
      - uses: actions/setup-go@v5
        with:
          go-version: '1.26'
          cache: false
      - name: Install the tools that .ci/setup and the fault tests expect
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends default-jdk-headless iproute2 maven postgresql python3-venv
      - name: Run .ci/run
        run: |
          git config --global --add safe.directory "$PWD"
          .ci/run
