# The units of make release, each in a new Debian 12 on a runner with KVM. See docs/dev/testing.md.
name: test
on:
  push: {branches: [main]}
  pull_request:
  workflow_dispatch:
    inputs:
      bench: {description: Run make bench instead of the tests, type: boolean}
permissions: {contents: read}

jobs:
  list:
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
        with: {fetch-depth: 0} # tests build earlier releases
      - uses: actions/setup-go@v6
        with: {go-version-file: go.mod}
      - run: sudo apt-get update && sudo apt-get install -y mmdebstrap debian-archive-keyring
      - run: |
          goal=(test-full "ONLY=$UNIT" REQUIRE=kvm)
          [[ $UNIT != bench ]] || goal=(bench)
          sudo env "PATH=$PATH" deploy/test/root.sh --suite bookworm --keep "$KEPT" make "${goal[@]}"
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: ${{ env.KEPT }}-${{ strategy.job-index }}
          path: ${{ env.KEPT }}
