# Part of the Makefile: which packages, tests and scripts each target runs, and with which commands.
# docs/makefile_test.go fails for a test or a script that no target runs.

# Packages whose tests run under the race detector: those that start a goroutine, also in a test, or have a lock.
CONCURRENT = { grep -rlE --include='*.go' '^\s*go [[:alpha:](]|\.Go\(|\.AfterFunc\(' .; grep -rlE --include='*.go' --exclude='*_test.go' '"sync(/atomic)?"' .; }
TESTED = $(eval TESTED := $(filter-out ./cmd/internal/test/e2e,$(patsubst colod/%,./%,$(shell $(EXPORTS) $(GO) list -buildvcs=false -find ./...))))$(TESTED)
RACED = $(eval RACED := $(filter $(shell $(CONCURRENT) | xargs dirname),$(TESTED)))$(RACED)
# Those of them that take longest. They begin first, so that none of them ends alone.
SLOW_RACE := ./coordinator ./cmd/internal/cli ./coordinator/witness/etcd ./proxy
# Many tests wait for a time limit, so one package more is tested at once than there are processors.
PACKAGES_AT_ONCE := $(shell echo $$(($$(nproc) + 1)))
# All others but the end-to-end tests, which run alone.
UNIT = $(filter-out $(RACED),$(TESTED))

# The packages with a test whose name begins with this pattern.
packages_with = $(sort $(shell grep -rlE --include='*_test.go' '^func $(1)' . | xargs dirname))

# The tests have two tiers: 'make test', and the groups of 'make test-full'. A test that no list below names is in the first tier, or
# in test-guests if it is an end-to-end test. So none can be left out.
QEMU_TESTS    := ^TestReal
WEB_TESTS     := InChromium$$
E2E_MAIN      := ^Test(Status|StaticAgrees|RandomDiverges|Transcripts|LossOf(Primary|Secondary|Host)|OtherFaults|Demo|Disk|RandomCommands|EachAdviceIsFollowed)$$
E2E_SAMPLES   := ^TestPartitions$$/^both-ways$$|^TestPlannedOperations$$/^switchover$$
E2E_FAULTS    := ^Test(Torture.*|SlowCopy|HungVM|Power.*|Lives|Partitions|Blips|PlannedOperations|WitnessNotReady|.*Spare|FailoversInARow|MuteSecondary|FrozenColod|Night|BackToBack|ClientsNetwork)$$
E2E_DISKS     := ^Test(Disk.+|Large|Care|Resync|Restore|RestoreAfterChanges|NBDClientDuringADrain)$$
E2E_WEB       := ^Test(Reports|SitePage|PageLosesItsHost)$$
E2E_ADVICE    := ^TestAdvice$$
# These tests of test-lab read the manual, and are the unit lab/pages.
E2E_PAGES     := ^Test(OrdinaryVM|OrderlyReboot|DrainHost|Upgrade|UpgradeOfSite)$$
# This test fills two units.
E2E_STORIES   := ^TestDiskStories$$
# Every script that can be run in these folders is a test, unless its head says that it is a tool. One that neither deploy/check.sh
# nor a recipe names is in test-libvirt, test-manual or test-deploy. So none can be left out.
SCRIPTS = $(shell find deploy/test deploy/libvirt deploy/ocf -name '*.sh' -perm -u+x | sort | xargs grep -L '^. This is a tool, not a test')
NAMED_SCRIPTS = $(shell { grep -oP '^check.*\K\btest/[\w-]+\.sh' deploy/check.sh; grep -hoP '^\t.*deploy/\K\w+/[\w-]+\.sh' $(MAKEFILE_LIST); } | sed 's,^,deploy/,')
LIBVIRT_SCRIPTS = $(filter deploy/libvirt/%,$(SCRIPTS))
MANUAL_SCRIPTS = $(filter deploy/test/manual-% deploy/test/examples%,$(SCRIPTS))
DEPLOY_SCRIPTS = $(filter-out $(NAMED_SCRIPTS) $(LIBVIRT_SCRIPTS) $(MANUAL_SCRIPTS),$(SCRIPTS))
# This runs all that it is given, also after a failure, and prints the time of each.
run_targets = deploy/test/stages.sh -k $(foreach target,$(1),'make $(target)')

# tools/run-units.sh sets GATE to the unit's seed. It reads the skipped tests from the output, and
# takes no result from Go's cache.
GO_TEST = test $(FAST_TOOLS) -vet=off $(if $(GATE),-v -count=1)
ifdef GATE
export COLOD_SEED := $(GATE)
export RAPID_SEED := $(GATE)
endif

# VERBOSE= prints only the output of the end-to-end tests that fail.
VERBOSE       ?= -v
E2E            = $(GO) test $(FAST_TOOLS) -vet=off -count=1 $(VERBOSE) -timeout 150m ./cmd/internal/test/e2e

# To cache a result, Go looks at each path that the tests have opened, which takes minutes for these.
test_concurrent = $(GO) $(GO_TEST) $(1) -count=1 -p $(PACKAGES_AT_ONCE) -timeout 30m -skip '$(WEB_TESTS)|$(QEMU_TESTS)$(2)'

# The halves of 'make concurrent' and 'make packages', which run side by side.
concurrent/colod:
	@$(call test_concurrent) $(SLOW_RACE) $(RACED)
concurrent/witness:
	@$(WITNESS) $(GO_TEST) -timeout 10m .
packages/colod:
	@$(call test_concurrent,,|^TestInjectedFaults$$) $(SLOW_RACE) ./netfilter ./qmp ./docs ./coordinator/sim $(RACED) $(UNIT)

# 'make test' compiles the other tests in the time that the labs leave. Their own stage reports an error.
COMPILE = list $(FAST_TOOLS) -e -export -test -f ' '
compile/e2e:
	@$(GO) $(COMPILE) ./cmd/internal/test/e2e ./cmd/colod ./cmd/colod-capture >/dev/null
compile/others:
	@chrt --idle 0 $(GO) $(COMPILE) ./... >/dev/null
	@chrt --idle 0 $(WITNESS) $(COMPILE) . >/dev/null

# This runs each fuzz target for the time FOR.
RUN_FUZZ = grep -rHoP --include='*_test.go' '^func \KFuzz\w+' . | sed -E 's,/[^/]*:, ,' | xargs -P $(AT_ONCE) -L 1 bash -c ' \
	out=$$($(GO) -C "$$0" test -vet=off -run "^$$" -fuzz "^$$1$$" -fuzztime $(FOR) -fuzzminimizetime 20x -parallel 1 . 2>&1) || { echo "$$0 $$1:"; tail -n 40 <<<"$$out"; exit 1; }; \
	echo "$$0 $$1: $$(grep -o "execs: [0-9]*" <<<"$$out" | tail -n 1)"'
