# colod: build, try, test. 'make help' lists what there is.

SHELL := /bin/bash
MAKEFLAGS += --no-print-directory
.SHELLFLAGS := -eu -o pipefail -c
.DELETE_ON_ERROR:
.DEFAULT_GOAL := help

export PATH := $(shell tools/path.sh)
# Git lets root into a checkout of the user whom sudo names. Whoever runs this file trusts its owner, also after su or in a container.
export SUDO_UID := $(shell stat -c %u .)
# Before version 4.4, make gives no exported variable to $(shell).
EXPORTS := export PATH="$(PATH)" SUDO_UID=$(SUDO_UID);

GO      ?= go
BIN     := bin/colod
# The next release. A build before it also names its place in the history and its commit, and is older than the release for dpkg.
NUMBER  := 0.4.0
VERSION ?= $(patsubst v%,%,$(shell $(EXPORTS) git describe --tags --exact-match --dirty 2>/dev/null || echo "$(NUMBER)$$( \
	n=$$(git rev-list --count HEAD 2>/dev/null) && echo "-pre$$n.$$(git describe --always --dirty --exclude='*')")"))

# As colod is built, so that all stages but the race detector share what is compiled.
export CGO_ENABLED := 0
# What is compiled and linted does not depend on the folder: another clone on this machine need not do it again.
# The version comes from VERSION, so Go need not ask git. The linker drops the data for debuggers anyway.
export GOFLAGS := $(filter-out -trimpath -buildvcs=% -gcflags=%,$(shell $(EXPORTS) $(GO) env GOFLAGS 2>/dev/null)) -trimpath -buildvcs=false -gcflags=all=-dwarf=false
# A test that lacks root or a program fails, where it would else be skipped (internal/test/need).
export COLOD_STRICT := 1

# The compiler and the linker are faster with fewer garbage collections. The tests keep Go's default.
FAST_TOOLS := -toolexec 'env GOGC=400'
# The seed of all random choices in 'make test'. The second tier takes another one in each run, and prints it.
SEED ?= $(or $(GATE),1)

# colod-witness is a Go module of its own, so that etcd's server is no dependency of colod.
WITNESS := $(GO) -C cmd/colod-witness

# Where campaigns write their figures, one JSON object a line.
RESULTS ?= $(CURDIR)/results.jsonl
# The campaign that 'make campaign' runs.
TEST ?= TestTorture

# The lists of tests, the units into which a release cuts them, and what the tests need installed.
include tools/tests.mk tools/units.mk tools/setup.mk

.PHONY: help
help:
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", gap, substr($$0, 5); gap = "\n" } /^[a-z0-9-]+:.*## / { printf "  %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Begin here

# KVM has not run on hardware yet, so the first two commands use it only on request.
ACCEL ?= tcg
demo test: export COLOD_ACCEL := $(ACCEL)
EXPLAIN_ACCEL = $(if $(filter tcg,$(ACCEL)),echo "The VMs are emulated. To try KVM: sudo make $@ ACCEL=kvm")

.PHONY: demo
demo: setup-demo ## See a VM survive the loss of its primary (root; ACCEL=kvm)
	@$(MAKE) build
	@$(EXPLAIN_ACCEL)
	./$(BIN) lab demo $(DEMO)

IS_RACE = $(filter-out no 0,$(RACE))

.PHONY: test
test: export COLOD_SEED := $(SEED)
test: export RAPID_SEED := $(SEED)
test: export COLOD_SAMPLE := 1
test: export COLOD_QUICK := $(if $(IS_RACE),,1)
test: setup-test ## Run the first tier of the tests: the main job on real QEMU pairs, and the packages (root; ACCEL=kvm, RACE=yes, SEED=2)
	@$(EXPLAIN_ACCEL)
	@deploy/test/stages.sh 'make compile/e2e' 'make -j2 e2e-main compile/others' $(if $(IS_RACE),'make unit' 'make race','make packages')

.PHONY: check
check: ## Lint and test the packages that you have changed, without VMs (SINCE=REVISION)
	@GO=$(GO) tools/check.sh '$(WEB_TESTS)|$(QEMU_TESTS)' $(SINCE)

# It belongs to the checkout's owner, who can then replace what root has built.
bin:
	@mkdir -p $@; chown --reference=. $@ 2>/dev/null || true

.PHONY: build
build: | bin ## Build bin/colod
	$(GO) build $(FAST_TOOLS) -trimpath -ldflags '-s -w' -o $(dir $(BIN))colod-capture ./cmd/colod-capture
	$(GO) build $(FAST_TOOLS) -trimpath -ldflags '-s -w -X main.version=$(VERSION)' -o $(BIN) ./cmd/colod

.PHONY: deb
deb: build ## Build the Debian package for the hosts, in dist
	deploy/deb/build.sh $(VERSION) $(BIN) dist

.PHONY: witness
witness: ARCH ?= $(shell $(EXPORTS) $(GO) env GOARCH)
witness: ## Build the program for the witness, in dist (ARCH=amd64 or arm64)
	deploy/witness.sh "$(VERSION)" $(ARCH) dist/colod-witness-$(patsubst v%,%,$(VERSION))-linux-$(ARCH)

##@ Lint, and the parts of the first tier

.PHONY: lint
lint: ## Check format, go vet, staticcheck and ESLint
	@unformatted=$$(gofmt -l $$($(GO) list -f '{{.Dir}}' ./...) cmd/colod-witness); \
	if [[ -n "$$unformatted" ]]; then echo "not formatted (gofmt -w):"; echo "$$unformatted"; exit 1; fi
	$(GO) vet ./...
	$(GO) vet -tags kvm ./qmp
	$(GO) tool -modfile=tools/go.mod staticcheck ./...
	$(WITNESS) vet .
	$(WITNESS) tool -modfile=../../tools/go.mod staticcheck .
	tools/eslint/run.sh

.PHONY: unit
unit: setup-test ## Run the tests of packages without goroutines
	@$(GO) $(GO_TEST) -p $(PACKAGES_AT_ONCE) -timeout 10m -skip '$(WEB_TESTS)|^TestInjectedFaults$$' $(UNIT)

.PHONY: concurrent packages race
concurrent: setup-test ## Run the tests of all other packages and of colod-witness
	@echo "$(words $(RACED)) packages; the first result takes a few minutes"
	@$(MAKE) -j2 concurrent/colod concurrent/witness
# Both in one run, so that tests which compute fill the time in which others wait.
packages: PACKAGES_AT_ONCE := $(shell echo $$(($$(nproc) + 2)))
packages: setup-test ## unit and concurrent together
	@echo "$(words $(TESTED)) packages; the first result takes a few minutes"
	@$(MAKE) -j2 packages/colod concurrent/witness PACKAGES_AT_ONCE=$(PACKAGES_AT_ONCE)
race: setup-test race/witness ## The same under the race detector
	@CGO_ENABLED=1 $(call test_concurrent,-race) $(SLOW_RACE) $(RACED)

.PHONY: test-short
test-short: ## Run go test -short as an ordinary user, also if root calls it
	@tools/short.sh $(FAST_TOOLS) -p $(PACKAGES_AT_ONCE) ./...

.PHONY: e2e-main
e2e-main: setup-test ## Run the end-to-end tests of the main job: equal and different output, each kind of loss, a switchover, disks
	@qemu-system-x86_64 --version | sed -n 1p
	$(E2E) -run '$(E2E_MAIN)|$(E2E_SAMPLES)'

##@ The second tier (root)

.PHONY: test-due test-full
test-due: ## Run the core's units that have not passed on this commit (FOR=150m, ONLY=REGEXP, REQUIRE=kvm)
	@$(RUN_UNITS) core
test-full: ## The same for all units (hours)
	@$(RUN_UNITS) all

.PHONY: test-qemu
test-qemu: setup-test ## Packages that drive real QEMUs and disks, under the race detector
	CGO_ENABLED=1 $(GO) $(GO_TEST) -race -p $(PACKAGES_AT_ONCE) -timeout 20m -run '$(QEMU_TESTS)' $(filter $(RACED),$(call packages_with,TestReal))

.PHONY: test-injected
test-injected: setup-test ## Remove one safety step after the other, and see a test fail for each
	COLOD_FAULTS=1 $(GO) test -vet=off -count=1 -v -timeout 60m -run '^TestInjectedFaults$$' ./internal/test/faults

.PHONY: test-web
test-web: setup setup-web ## The pages in Chromium, those of a real pair too (PICTURES=DIR leaves pictures)
	COLOD_PICTURES=$(PICTURES) CGO_ENABLED=1 $(GO) $(GO_TEST) -race -count=1 -timeout 10m -run '$(WEB_TESTS)' $(call packages_with,Test\w+InChromium)
	COLOD_PICTURES=$(PICTURES) $(E2E) -run '$(E2E_WEB)'

# Written in two parts, because a script that a recipe names is left out of test-deploy.
.PHONY: test-boot
test-boot: BOOT_TEST := distributions.sh
test-boot: setup-test setup-root setup-hosts build ## Make a VM of a Debian 13 with its own boot loader, as far as the kernel's first line: a part of test-deploy
	deploy/test/$(BOOT_TEST) $(BIN) kernel

.PHONY: check-deploy
check-deploy: setup-check build ## Check what is in deploy: units, scripts, playbooks, package, completion, man pages
	deploy/check.sh $(BIN)

.PHONY: test-faults test-disks test-guests test-lab
test-faults: setup ## Torture, partitions, planned operations, power failures, spare hosts
	$(E2E) -run '$(E2E_FAULTS)'
test-disks: setup setup-web ## Faults of disks, resizing, comparison, snapshots and backups
	$(E2E) -run '$(E2E_DISKS)'
test-guests: setup ## Other VMs, clients, releases, and all other end-to-end tests
	$(E2E) -skip '$(E2E_MAIN)|$(E2E_FAULTS)|$(E2E_DISKS)|$(E2E_WEB)|$(E2E_ADVICE)'
test-lab: setup setup-web ## test-faults, test-disks and test-guests in one run, which keeps the processors busier
	$(E2E) -skip '$(E2E_MAIN)|$(E2E_WEB)|$(E2E_ADVICE)'

.PHONY: test-debian13 test-newest qemu-11 e2e-readers test-playbooks
test-debian13: ## Type README's commands as an ordinary user of a new Debian 13; of make test, only e2e-main (SUITE=bookworm for Debian 12)
	deploy/test/root.sh --suite $(or $(SUITE),trixie) --user bash -ec \
		"$$(deploy/test/recipe.sh try | sed 's/make test/make e2e-main COLOD_ACCEL=$(ACCEL) COLOD_SEED=$(SEED) VERBOSE=$(VERBOSE)/')"
test-newest: ## The main job with QEMU 11 from the backports, and playbooks with Debian 13's Ansible
	$(call run_targets,$(NEWEST_UNITS))
qemu-11: setup-test
	@qemu-system-x86_64 --version | grep -E '^QEMU emulator version (1[1-9]|[2-9][0-9])\.' || { echo "this QEMU is older than 11" >&2; exit 1; }
e2e-readers: ## Backups and comparisons, which read from QEMU's NBD server: a part of test-disks
	$(E2E) -run '^Test(DiskVerify|Restore)$$'
test-playbooks: ## The playbooks on booted hosts, from nothing to their uninstall: a part of test-deploy (root)
	$(call run_targets,$(PLAYS:%=playbooks/%))

.PHONY: test-stories
test-stories: ## 2,000 stories of faults and commands, and 1,000 damaged notes: no marker may be lost
	env -u COLOD_SEED $(call run_targets,$(STORY_UNITS))

.PHONY: test-advice
test-advice: setup ## Provoke each kind of divergence, follow the report's advice, and count again
	$(E2E) -run '$(E2E_ADVICE)'

.PHONY: test-upgrade
test-upgrade: setup build ## Run pairs of the base release and this version under checked load and faults (BASE=REVISION, FOR=90s)
	deploy/test/upgrade.sh $(BIN) $(BASE)

.PHONY: test-ocf
test-ocf: setup setup-check build ## Run Pacemaker's ocf-tester with the agent against a real pair
	deploy/ocf/test.sh $(BIN)

.PHONY: test-libvirt
test-libvirt: ## Adopt, import and export domains of a real libvirtd
	$(call run_targets,$(LIBVIRT_SCRIPTS:%=run/%))

.PHONY: model
model: setup-model ## Check the model of the pair protocol with spin
	docs/dev/model/check.sh

.PHONY: test-deploy
test-deploy: ## Playbooks, setup, reboots, certificates, the sandbox and trials on booted hosts
	$(call run_targets,$(DEPLOY_UNITS) $(DEPLOY_SCRIPTS:%=run/%))

.PHONY: test-manual
test-manual: ## Type the manual's recipes and the examples of --help on booted hosts
	$(call run_targets,$(MANUAL_SCRIPTS:%=run/%))

.PHONY: test-kvm
test-kvm: ## Lose VMs and hosts that run with KVM, and try colod trial there (root; KEEP=DIR keeps the logs)
	$(call run_targets,kvm/netfilter kvm/qmp $(KVM_UNITS))

.PHONY: list-units
list-units: ## Name the units into which both tiers are cut, and mark the core. Each is a target
	@printf '%s core\n' $(CORE_UNITS)
	@printf '%s\n' $(OTHER_UNITS)

##@ The same tests in other cuts, or for longer

.PHONY: e2e
e2e: ## Run all end-to-end tests: real QEMU pairs, real clients, real faults
	$(E2E)

.PHONY: test-groups
test-groups: ## Run the groups that need neither another Debian nor booted hosts
	$(call run_targets,test-qemu test-injected test-web check-deploy test-lab)

.PHONY: test-vm
test-vm: setup ## Protect a Debian with its own boot loader, nginx, PostgreSQL and agent: a part of test-guests (root)
	$(GO) test -count=1 -v -timeout 20m -run '^TestOrdinaryVM$$' ./cmd/internal/test/e2e

.PHONY: test-kvm-quick
test-kvm-quick: setup build ## Lose a VM that runs with KVM, on an emulated host if this machine has none (root)
	deploy/test/kvm.sh $(BIN) 1 vm 1

.PHONY: campaign
campaign: setup setup-web ## One end-to-end campaign in full: make campaign TEST=TestLossOfHost
	COLOD_LONG=1 COLOD_RESULTS=$(RESULTS) $(GO) test -count=1 -v -timeout 4h -run '^$(TEST)$$' ./cmd/internal/test/e2e

.PHONY: test-long
test-long: setup setup-web ## The end-to-end campaigns in full, with their figures (hours)
	COLOD_LONG=1 CGO_ENABLED=1 $(GO) test -race -count=1 -v -timeout 1h -run '^Test(Hammer|RealLossesUnderLoad|RealPause|TwoContenders|Flips)$$' ./qmp ./coordinator/witness/etcd ./netfilter
	COLOD_LONG=1 COLOD_RESULTS=$(RESULTS) $(GO) test -count=1 -v -timeout 12h ./cmd/internal/test/e2e

.PHONY: fuzz
fuzz: FOR ?= 10m
fuzz: AT_ONCE ?= $(shell nproc)
fuzz: ## Give each parser random input for ten minutes (FOR=1m for less, AT_ONCE=6 for more at a time)
	@$(RUN_FUZZ)

##@ Benchmarks

BENCH = $(GO) run ./bench/cmd/bench -program $(or $(COLOD_PROGRAM),$(abspath $(BIN))) \
	$(foreach v,ONLY CASE BASE LIMIT SYSTEM PART PASSES ROWS,$(if $($v),-$(shell echo $v | tr A-Z a-z) $($v)))

.PHONY: bench bench-full bench-quick
bench: setup $(if $(ONLY)$(CASE)$(PART),setup-native) build ## Measure the headline in 15 minutes (root; BASE=REVISION, ROWS=equal, PASSES=3)
	$(BENCH)
bench-full: setup setup-native build ## Measure bench/REPORT.md, over an hour (root; LIMIT=60m, PART=loads)
	$(BENCH) -full
bench-quick: setup setup-native build ## Show that both work, with small amounts
	$(if $(ONLY)$(CASE)$(SYSTEM)$(PART)$(LIMIT),,$(BENCH) -quick && $(BENCH) -quick -only native-speed -case real-pair)
	$(BENCH) -quick -full

.PHONY: bench-report
bench-report: ## Write bench/REPORT.md again from bench/results
	$(GO) run ./bench/cmd/bench -render

.PHONY: bench-compare
bench-compare: ## Compare the stages of the hot path with a revision: make bench-compare BASE=REVISION (WHAT=REGEXP, ROUNDS=10)
	@[[ -n "$(BASE)" ]] || { echo "bench-compare: BASE=REVISION is missing" >&2; exit 2; }
	bench/compare.sh $(BASE) $(WHAT)

##@ Releases and this machine

.PHONY: release
release: VERSION := $(if $(filter file,$(origin VERSION)),$(NUMBER),$(VERSION))
release: ## Finish test-due, then build the commit's signed release in dist: make release KEY=~/.ssh/id_ed25519 (FOR=150m, VERSION=1.2.0)
	@[[ -r "$(KEY_FILE)" ]] || { echo "release: KEY=FILE must name the SSH key that signs it; ssh-keygen -t ed25519 makes one" >&2; exit 1; }
	@$(RUN_UNITS) release '$(VERSION)' '$(KEY_FILE)'
# Not every shell expands the ~ in KEY=~/FILE.
KEY_FILE = $(patsubst ~/%,$(HOME)/%,$(KEY))

.PHONY: tarball
tarball: build ## Build the tarball with checksums and bill of materials in dist
	deploy/tarball/build.sh $(VERSION) $(BIN) dist

.PHONY: install
install: PREFIX ?= /usr/local
install: build ## Install the programs in PREFIX/bin (PREFIX=/usr/local, DESTDIR=); hosts need the package
	install -D -m 755 -t "$(DESTDIR)$(PREFIX)/bin" $(BIN) $(dir $(BIN))colod-capture

.PHONY: setup setup-web
setup: ## Install what most tests need, from Debian's packages (root)
setup-web: setup-browser ## Install Chromium, Playwright and nginx for the tests of the pages, which need Node.js 26 (root)
	@$(INSTALL_PLAYWRIGHT)

.PHONY: clean
clean: ## Remove what was built; the download cache stays
	rm -rf bin dist
