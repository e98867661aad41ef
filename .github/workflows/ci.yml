# `make presubmit`, the library's tests on Windows and macOS, and `.ci/run` in shards.
# This has not run on GitHub yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # A test runs the previous release from the history.
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v6
        with:
          node-version-file: tools/javascript/package.json
      - name: Let Chromium create its sandbox # Ubuntu 24.04 denies user namespaces to ordinary users.
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: make presubmit

  library:
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        system: [windows-2025, macos-15]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python -m pip install --require-hashes -r requirements.lock
      - run: python -m pip install --no-deps -e .
      # `make test-wine` runs this last command too.
      - run: >-
          python -m pytest tests/unit/mesh/node tests/unit/mesh/shell/system/test_lock.py
          tests/unit/mesh/shell/system/test_durable_writes.py tests/unit/mesh/shell/identity/test_restore_detection.py

  full:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        shard: [1/4, 2/4, 3/4, 4/4]
    container:
      # `.ci/run` installs Debian's packages. The tests create network namespaces, and keep their files in memory.
      image: debian:12
      options: --init --privileged --tmpfs /dev/shm:rw,exec,size=8g
    env:
      LANG: C.UTF-8
    steps:
      - name: Install git, without which the checkout has no history
        run: |
          apt-get update -q
          apt-get install -q -y --no-install-recommends ca-certificates git
          git config --system safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: astral-sh/setup-uv@v7
      - run: uv python install # The builds of actions/setup-python are for the host's Ubuntu.
      - uses: actions/setup-node@v6
        with:
          node-version-file: tools/javascript/package.json
      # These tests boot machines with systemd-nspawn, which needs more of the host than a container has.
      - run: >-
          .ci/run ${{ matrix.shard }}
          --ignore=tests/system/test_quick_start.py --ignore=tests/system/test_tethering.py
