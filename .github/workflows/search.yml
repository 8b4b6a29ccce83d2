name: Simulator search

on:
  schedule:
    - cron: '23 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  search:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4]
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 24
      - run: npm run setup
      - name: Run fresh seeds for two CPU-hours
        timeout-minutes: 170
        # An explicit shell also sets pipefail.
        shell: bash
        # Each round is a new process with a random first seed, so a crash or an infinite loop ends only its own round.
        run: |
          status=0
          for _ in $(seq 8); do
            npm run --silent sim -- --cpu-seconds 900 --keep-going 2>&1 | tee -a search.log || status=1
          done
          exit $status
      - name: List the failing seeds
        if: failure()
        run: |
          {
            echo "Seeds replay only on commit $GITHUB_SHA."
            echo '```'
            grep -E '^(seed .* failed|never reached)' search.log || tail -n 50 search.log
            echo '```'
          } | tee failures.md >> "$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: failing-seeds-${{ matrix.shard }}
          path: |
            failures.md
            search.log
          retention-days: 90
