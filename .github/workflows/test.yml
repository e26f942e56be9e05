# make test for each pull request and each push to main. On request, the units of make test-full or the benchmark. Each runs in a new Debian 12.
name: test
on:
  push: {branches: [main]}
  pull_request:
  workflow_dispatch:
    inputs:
      bench: {description: Run make bench instead of the units, type: boolean}
concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name != 'workflow_dispatch' }}
permissions: {contents: read}

jobs:
  test:
    if: github.event_name != 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0} # the upgrade tests build their base release
      - uses: actions/setup-go@v6
        with: {go-version-file: go.mod}
      - run: |
          sudo env "PATH=$PATH" "GOCACHE=$(go env GOCACHE)" "GOMODCACHE=$(go env GOMODCACHE)" \
            deploy/test/root.sh --suite bookworm make test

  list:
    if: github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    outputs:
      units: ${{ inputs.bench && '["bench"]' || steps.list.outputs.units }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with: {go-version-file: go.mod}
      - id: list
        shell: bash
        run: make -s list-units | jq -Rnr '"units=" + ([inputs | split(" ")[0]] | tojson)' >>"$GITHUB_OUTPUT"

  unit:
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        unit: ${{ fromJSON(needs.list.outputs.units) }}
    env:
      UNIT: ${{ matrix.unit }}
      KEPT: ${{ inputs.bench && 'bench' || 'receipts' }}
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0} # the upgrade tests build their base release
      - uses: actions/setup-go@v6
        with: {go-version-file: go.mod}
      - run: |
          goal=(test-full "ONLY=$UNIT" REQUIRE=kvm)
          [[ $UNIT != bench ]] || goal=(bench)
          sudo env "PATH=$PATH" deploy/test/root.sh --suite bookworm --keep "$KEPT" make "${goal[@]}"
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: ${{ env.KEPT }}-${{ strategy.job-index }}
          path: ${{ env.KEPT }}
