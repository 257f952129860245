# Checks every pull request: the quick and the slow tests, licences and advisories, the Dockerfile, and the chart on a kind cluster.
name: pull request
on:
  pull_request:
permissions:
  contents: read
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true
defaults:
  run:
    shell: bash

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0, persist-credentials: false}
      - run: make suite NAME='test test-slow places'

  deny:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - run: make toolchain deny

  dockerfile:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - run: make suite NAME=dockerfile PULL=yes

  # The runner's image includes Docker, kind, kubectl and helm.
  kubernetes:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      # The upgrade test installs the chart of an earlier commit.
      - uses: actions/checkout@v4
        with: {fetch-depth: 0, persist-credentials: false}
      - run: make suite NAME=kubernetes PULL=yes PROFILE=dev ARGS='--restarts 2'
