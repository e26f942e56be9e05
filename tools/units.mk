# Part of the Makefile: the units into which both tiers of the tests are cut, for 'make test-due',
# 'make test-full' and 'make release'. A unit is a target that takes about 15 minutes at most on two
# processors. docs/makefile_test.go fails for a test or a script that no unit runs.

LAB_UNITS    := $(addprefix lab/,1 2 3 4 5 6)
STORY_UNITS  := $(addprefix stories/,1 2 3 4) notes/1 notes/2
RACE_UNITS   := $(addprefix race/,coordinator-1 coordinator-2 parts others)
PLAYS        := two-1 two-2 three-1 three-2
DEPLOY_UNITS := $(PLAYS:%=playbooks/%) trial/faults
NEWEST_UNITS := newest/qemu newest/deploy newest/two-1
KVM_UNITS    := $(addprefix kvm/,counts one two modes planned bond trial trial-bond)
CORE_SCRIPTS := $(addprefix deploy/test/,setup.sh reboot.sh restore.sh)

# The core must pass on the commit that is signed. The units that have found most faults come first.
CORE_UNITS = $(filter-out notes/2,$(STORY_UNITS)) $(LAB_UNITS) lab/stories-1 lab/pages e2e-main test-advice test-web \
	lint unit race/internal $(RACE_UNITS) race/witness test-qemu test-injected \
	newest/qemu kvm/one test-upgrade $(CORE_SCRIPTS:%=run/%)
OTHER_UNITS = $(filter-out $(CORE_UNITS),$(addprefix run/,$(LIBVIRT_SCRIPTS) $(DEPLOY_SCRIPTS) $(MANUAL_SCRIPTS)) \
	notes/2 lab/stories-2 model test-ocf check-deploy test-debian13 $(DEPLOY_UNITS) $(NEWEST_UNITS) \
	kvm/netfilter kvm/qmp $(KVM_UNITS) kvm/hardware)

# The directory of the stamps and logs. Git ignores this one.
RECEIPTS ?= receipts
# The script ends with make.
RUN_UNITS = RECEIPTS='$(RECEIPTS)' ONLY='$(ONLY)' REQUIRE='$(REQUIRE)' FOR='$(FOR)' exec setpriv --pdeathsig TERM tools/run-units.sh

race/coordinator-1: TO_RACE = -run '^Test[A-Q]' ./coordinator
race/coordinator-2: TO_RACE = -run '^(Test[^A-Q]|[^T])' ./coordinator
race/parts: TO_RACE = $(filter ./coordinator/%,$(RACED))
race/internal: TO_RACE = $(filter ./internal/% ./cmd/internal/% ./deploy/lab%,$(RACED))
race/others: TO_RACE = $(filter-out ./coordinator% ./internal/% ./cmd/internal/% ./deploy/lab%,$(RACED))
$(RACE_UNITS) race/internal: setup-test
	CGO_ENABLED=1 $(call test_concurrent,-race) $(TO_RACE)
race/witness: setup-test
	CGO_ENABLED=1 $(WITNESS) $(GO_TEST) -race -timeout 10m .

# The other tests of test-lab are dealt out in turns.
$(LAB_UNITS): lab/%: setup setup-web
	$(E2E) -run '^($(shell grep -hoP '^func \KTest\w+(?=.t )' cmd/internal/test/e2e/*_test.go | grep -vE '$(E2E_MAIN)|$(E2E_WEB)|$(E2E_ADVICE)|$(E2E_PAGES)|$(E2E_STORIES)' | \
		LC_ALL=C sort | sed -n '$*~$(words $(LAB_UNITS))p' | paste -sd '|'))$$'
lab/pages: setup
	$(E2E) -run '$(E2E_PAGES)'
lab/stories-1 lab/stories-2: setup
	COLOD_STORIES=15 $(E2E) -run '$(E2E_STORIES)'

$(STORY_UNITS): setup-test
	COLOD_LONG=1 COLOD_STORIES=500 $(GO) $(GO_TEST) -count=1 -timeout 1h -run '^Test$(if $(filter notes/%,$@),Notes,Stories)$$' ./cmd/internal/test/stories

run/deploy/libvirt/%: setup setup-libvirt build
	$(@:run/%=%) $(BIN)
run/deploy/test/page-backup.sh: setup-web
run/%: setup setup-hosts setup-check build
	$* $(BIN)
$(PLAYS:%=playbooks/%): setup-hosts build
	deploy/test/playbooks.sh $(BIN) $(subst -, ,$(@F))
trial/faults: setup-hosts build
	deploy/test/trial.sh $(BIN)

newest/qemu: IN_ROOT := e2e-main e2e-readers
newest/deploy: IN_ROOT := check-deploy
$(PLAYS:%=newest/%): IN_ROOT = playbooks/$(@F)
newest/qemu newest/deploy $(PLAYS:%=newest/%):
	deploy/test/root.sh --backports make qemu-11 $(IN_ROOT)

KEEPING = $(if $(KEEP),KEEP=$(KEEP)/$(@F))
kvm/netfilter kvm/qmp kvm/hardware $(KVM_UNITS): setup setup-hosts build
kvm/netfilter kvm/qmp:
	$(GO) test -vet=off -c -tags kvm -o bin/ ./qmp ./netfilter ./netfilter/firewall ./proxy/internal/flooded
	$(KEEPING) HOSTS_KVM=$(if $(filter qmp,$(@F)),auto,yes) deploy/test/kvm-go.sh $(BIN) $(@F)
kvm/counts:
	$(KEEPING) deploy/test/kvm-counts.sh $(BIN)
kvm/one:
	$(KEEPING) deploy/test/kvm.sh $(BIN) 1 vm 3
kvm/two:
	$(KEEPING) GUEST_CPU=host GUEST_SMP=2 GUEST_DISK=64M deploy/test/kvm.sh $(BIN) 2 both 4
kvm/modes kvm/planned:
	$(KEEPING) deploy/test/kvm-operations.sh $(BIN) $(@F)
kvm/bond:
	$(KEEPING) HOSTS_KVM=yes deploy/test/kvm-operations.sh $(BIN) bond
kvm/trial:
	$(KEEPING) HOSTS_KVM=auto deploy/test/trial.sh $(BIN) clean
kvm/trial-bond:
	$(KEEPING) HOSTS_KVM=yes deploy/test/trial.sh $(BIN) bond
kvm/hardware:
	$(KEEPING) HOSTS_KVM= deploy/test/kvm.sh $(BIN) 1 vm 50

# This prints "missing: REASON" if this machine cannot run kvm/hardware.
probe/kvm: setup-demo build
	trap '$(BIN) lab --name kvm-$$$$ down' EXIT; lab=$$($(BIN) lab --name kvm-$$$$ up --native --json); \
	[[ $$lab == *'"accel": "kvm"'* ]] || echo "missing: $$([[ -e /dev/kvm ]] && echo "no VM runs with this machine's /dev/kvm" || echo "this machine has no /dev/kvm")"
