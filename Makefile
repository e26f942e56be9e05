# colod: build, try, test. 'make help' lists what there is.

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DELETE_ON_ERROR:
.DEFAULT_GOAL := help

GO      ?= go
BIN     := bin/colod
# The next release. A build before it also names its place in the history and its commit, and is older than the release for dpkg.
NUMBER  := 0.3.0
VERSION ?= $(shell git describe --tags --exact-match --dirty 2>/dev/null || echo "$(NUMBER)$$( \
	n=$$(git rev-list --count HEAD 2>/dev/null) && echo "-pre$$n.$$(git describe --always --dirty --exclude='*')")")

# As colod is built, so that all stages but the race detector share what is compiled.
export CGO_ENABLED := 0
# What is compiled and linted does not depend on the folder: another clone on this machine need not do it again.
export GOFLAGS := $(shell $(GO) env GOFLAGS) $(if $(findstring -trimpath,$(shell $(GO) env GOFLAGS)),,-trimpath)

# Packages whose tests run under the race detector: those with goroutines, which are all of these but the ones whose tests only compute.
COMPUTING := ./coordinator/{audit,guest,metrics,mode,pace,pair,placement,registry,rfb,statefile,tally} ./proxy/{inputlog,seqadj} ./internal/util/differ
RACE = $(shell comm -23 <($(GO) list ./coordinator/... ./proxy/... ./qmp/... ./internal/workload/client/... ./internal/divergence/report ./internal/divergence/recording | sort) \
	<($(GO) list $(COMPUTING) | sort))
# Those of them that take longest. They begin first, so that none of them ends alone.
SLOW_RACE := ./coordinator ./coordinator/arbiter/etcd ./proxy
# Many tests wait for a time limit, so one package more is tested at once than there are processors.
PACKAGES_AT_ONCE := $(shell echo $$(($$(nproc) + 1)))
# All others but the end-to-end tests, which run alone.
UNIT = $(filter-out %/internal/test/e2e $(RACE),$(shell $(GO) list ./...))

# The tests have two tiers: 'make test', and the groups of 'make test-full'. A test that no list below names is in the first tier, or
# in test-guests if it is an end-to-end test. So none can be left out.
QEMU_TESTS    := ^TestReal
WEB_TESTS     := ^Test(Page|HTMLInChromium)$$
E2E_MAIN      := ^Test(Status|StaticAgrees|RandomDiverges|Transcripts|LossOf(Primary|Secondary|Node)|OtherFaults|Demo|Disk|RandomCommands|EachAdviceIsFollowed)$$
E2E_SAMPLES   := ^TestPartitions$$/^both-ways$$|^TestPlannedOperations$$/^switchover$$
E2E_FAULTS    := ^Test(Torture.*|SlowCopy|HungVM|Power.*|Lives|Partitions|Blips|PlannedOperations|ArbiterNotReady|.*Spare|FailoversInARow|MuteSecondary|FrozenColod|ClientsNetwork)$$
E2E_DISKS     := ^Test(Disk.+|Large|Care|Restore.*|Backup.*)$$
E2E_WEB       := ^Test(Reports|SitePage)$$
E2E_ADVICE    := ^TestAdvice$$
# VERBOSE= prints only the output of the end-to-end tests that fail.
VERBOSE       ?= -v
E2E            = $(GO) test -vet=off -count=1 $(VERBOSE) -timeout 150m ./internal/test/e2e
# The seed of all random choices in 'make test'. The second tier takes another one in each run, and prints it.
SEED ?= 1

# colod-witness is a Go module of its own, so that etcd's server is no dependency of colod.
WITNESS := $(GO) -C cmd/colod-witness

# Where campaigns write their figures, one JSON object a line.
RESULTS ?= $(CURDIR)/results.jsonl
# The campaign that 'make campaign' runs.
TEST ?= TestTorture

# A program that shows whether a Debian package is there, and the package.
TOOLS := qemu-system-x86_64:qemu-system-x86 qemu-img:qemu-utils mkfs.ext4:e2fsprogs mkfs.xfs:xfsprogs ip:iproute2 bridge:iproute2 ethtool:ethtool \
	tcpdump:tcpdump ssh:openssh-client scp:openssh-client redis-cli:redis-tools iperf3:iperf3 wget:wget curl:curl \
	socat:socat cc:gcc dpkg-deb:dpkg etcd:etcd-server promtool:prometheus tshark:tshark \
	git:git pkill:procps sfdisk:fdisk lzop:lzop zstd:zstd xz:xz-utils genisoimage:genisoimage
# Those that only the second tier of the tests needs.
MORE_TOOLS := tmux:tmux chromium:chromium node:nodejs npm:npm mmdebstrap:mmdebstrap
# The same for the demo, which is the first thing that people run.
DEMO_TOOLS := qemu-system-x86_64:qemu-system-x86 ip:iproute2 ssh:openssh-client cc:gcc
# Files, and their packages.
FILES := /usr/include/stdio.h:libc6-dev /usr/lib*/*/libjemalloc.so.2:libjemalloc2 /etc/ssl/certs/ca-certificates.crt:ca-certificates \
	/usr/share/OVMF/OVMF_CODE_4M.fd:ovmf /usr/share/novnc/core/rfb.js:novnc
DEMO_FILES := $(wordlist 1,3,$(FILES))
# The same for a new Debian in a directory, and for booted hosts.
ROOT_TOOLS := mmdebstrap:mmdebstrap mkfs.ext4:e2fsprogs git:git
HOSTS_TOOLS := debootstrap:debootstrap dpkg-scanpackages:dpkg-dev ansible-playbook:ansible openssl:openssl
# The same for the programs that the benchmark native-speed runs.
NATIVE_TOOLS := javac:default-jdk-headless g++:g++ xz:xz-utils redis-cli:redis-tools git:git
NATIVE_FILES := /usr/lib/postgresql/*/bin/pgbench:postgresql
# The same for what checks deploy.
CHECK_TOOLS := systemd-analyze:systemd shellcheck:shellcheck yamllint:yamllint ansible-lint:ansible-lint ansible-playbook:ansible \
	lintian:lintian dpkg-deb:dpkg xz:xz-utils man:man-db zsh:zsh fish:fish xmllint:libxml2-utils ocf-tester:resource-agents ssh-keygen:openssh-client

# Where the modules of npm are that drive the pages; never in the tree.
WEB := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/colod/web

.PHONY: help
help: ## List the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: setup setup-packages setup-test setup-check setup-demo setup-root setup-hosts setup-native
setup-packages: TOOLS += $(MORE_TOOLS)
setup-test: ## Install what 'make test' needs
setup-check: TOOLS := $(CHECK_TOOLS)
setup-check: ## Install what check-deploy needs and is missing, in the same way
setup-demo: TOOLS := $(DEMO_TOOLS)
setup-demo: FILES := $(DEMO_FILES)
setup-demo: ## Install what the demo needs
setup-root: TOOLS := $(ROOT_TOOLS)
setup-root: FILES :=
setup-hosts: TOOLS += $(HOSTS_TOOLS)
setup-native: TOOLS := $(NATIVE_TOOLS)
setup-native: FILES := $(NATIVE_FILES)
setup-packages setup-test setup-check setup-demo setup-root setup-hosts setup-native:
	@missing=; \
	for t in $(TOOLS); do \
		PATH="$$PATH:/usr/sbin:/sbin" command -v "$${t%%:*}" >/dev/null || missing="$$missing $${t##*:}"; \
	done; \
	set -f; \
	for f in $(FILES); do \
		compgen -G "$${f%%:*}" >/dev/null || missing="$$missing $${f##*:}"; \
	done; \
	if [[ -n "$$missing" ]]; then \
		if [[ $$(id -u) != 0 ]]; then echo "setup: run as root to install:$$missing" >&2; exit 1; fi; \
		missing=$$(tr ' ' '\n' <<<"$$missing" | sort -u | tr '\n' ' '); \
		echo "setup: installing $$missing"; \
		export DEBIAN_FRONTEND=noninteractive; \
		apt-get update -q; \
		apt-get install -q -y --no-install-recommends $$missing; \
		if [[ "$$missing" == *etcd-server* && -d /run/systemd/system ]]; then systemctl disable -q --now etcd; fi; \
		if [[ "$$missing" == *prometheus* && -d /run/systemd/system ]]; then systemctl disable -q --now prometheus; fi; \
		if [[ "$$missing" == *postgresql* && -d /run/systemd/system ]]; then systemctl disable -q --now postgresql; fi; \
	fi
	@command -v $(GO) >/dev/null || { echo "setup: install Go 1.26 or newer" >&2; exit 1; }

setup: setup-packages ## Install what is missing on this machine, from Debian's packages (needs root)
	@if ! cmp -s coordinator/web/test/package-lock.json $(WEB)/installed; then \
		echo "setup: installing Playwright in $(WEB)"; \
		mkdir -p $(WEB); \
		cp coordinator/web/test/{package.json,package-lock.json,.npmrc} $(WEB)/; \
		npm ci --no-audit --no-fund --loglevel=error --prefix $(WEB); \
		cp coordinator/web/test/package-lock.json $(WEB)/installed; \
	fi

.PHONY: build
build: ## Build bin/colod, and what it calls for captures
	$(GO) build -trimpath -ldflags '-s -w' -o $(dir $(BIN))colod-capture ./cmd/colod-capture
	$(GO) build -trimpath -ldflags '-s -w -X main.version=$(VERSION)' -o $(BIN) ./cmd/colod

.PHONY: install
install: PREFIX ?= /usr/local
install: build ## Install the programs in PREFIX/bin (PREFIX=/usr/local, DESTDIR=); hosts need the package
	install -D -m 755 -t "$(DESTDIR)$(PREFIX)/bin" $(BIN) $(dir $(BIN))colod-capture

.PHONY: witness
witness: ARCH ?= $(shell $(GO) env GOARCH)
witness: ## Build the program for a small third machine in dist (ARCH=amd64 or arm64)
	deploy/witness.sh "$(VERSION)" $(ARCH) dist/colod-witness-$(patsubst v%,%,$(VERSION))-linux-$(ARCH)

.PHONY: demo
demo: setup-demo build ## See a guest survive the loss of its VM (about a minute; needs root)
	./$(BIN) lab demo $(DEMO)

.PHONY: lint
lint: ## Check format, go vet and staticcheck
	@unformatted=$$(gofmt -l $$($(GO) list -f '{{.Dir}}' ./...) cmd/colod-witness); \
	if [[ -n "$$unformatted" ]]; then echo "not formatted (gofmt -w):"; echo "$$unformatted"; exit 1; fi
	$(GO) vet ./...
	$(GO) tool -modfile=tools/go.mod staticcheck ./...
	$(WITNESS) vet .
	$(WITNESS) tool -modfile=../../tools/go.mod staticcheck .

.PHONY: unit
unit: ## Run the tests of packages without goroutines, and those of colod-witness
	$(GO) test -vet=off -p $(PACKAGES_AT_ONCE) -timeout 10m -skip '$(WEB_TESTS)' $(UNIT)
	$(WITNESS) test -timeout 10m .

.PHONY: model
model: ## Check the model of the pair protocol with spin (not a part of test)
	docs/dev/model/check.sh

.PHONY: race
race: ## Run the tests of concurrent packages under the race detector
	CGO_ENABLED=1 $(GO) test -race -vet=off -p $(PACKAGES_AT_ONCE) -timeout 30m -skip '$(WEB_TESTS)|$(QEMU_TESTS)' $(SLOW_RACE) $(RACE)

.PHONY: e2e
e2e: ## Run all end-to-end tests: real QEMU pairs, real clients, real faults
	$(E2E)

.PHONY: e2e-main
e2e-main: ## Run the end-to-end tests of the main job: equal and different output, each kind of loss, a switchover, disks
	$(E2E) -run '$(E2E_MAIN)|$(E2E_SAMPLES)'

.PHONY: test-vm
test-vm: setup ## Protect a Debian with its own boot loader, nginx, PostgreSQL and agent: a part of test-guests (root)
	$(GO) test -count=1 -v -timeout 20m -run '^TestOrdinaryVM$$' ./internal/test/e2e

.PHONY: test-kvm-quick
test-kvm-quick: setup build ## Second tier: lose a VM that runs with KVM, on an emulated host if this machine has none (root)
	deploy/test/kvm.sh $(BIN) 1 vm 1

.PHONY: test
test: export COLOD_SEED := $(SEED)
test: export RAPID_SEED := $(SEED)
test: setup-test e2e-main lint unit race ## The first tier of the tests: the main job on real QEMU pairs, lint, and the packages (root)

.PHONY: test-groups test-full
test-groups: test-qemu test-web check-deploy test-lab ## The groups of the second tier that use this machine's system, without test-advice and emulated KVM (root)
test-full: test-groups test-debian13 test-newest test-advice test-kvm-quick ## The whole second tier (root); test-deploy and test-manual are not in it

.PHONY: test-debian13 test-newest qemu-11 test-playbooks
test-debian13: setup-root ## Second tier: the demo and e2e-main in a new Debian 13, with its QEMU and a guest made there
	COLOD_SEED=$(SEED) deploy/test/root.sh make demo setup-test e2e-main
test-newest: setup-root ## Second tier: the same with QEMU 11 from the backports, and the playbooks with Debian 13's Ansible
	deploy/test/root.sh --backports make setup-test qemu-11 demo e2e-main check-deploy test-playbooks
qemu-11:
	@qemu-system-x86_64 --version | grep -E '^QEMU emulator version (1[1-9]|[2-9][0-9])\.' || { echo "this QEMU is older than 11" >&2; exit 1; }
test-playbooks: setup-hosts build ## The playbooks on booted hosts, from nothing to their uninstall: a part of test-deploy (root)
	deploy/test/playbooks.sh $(BIN)

.PHONY: test-qemu
test-qemu: setup-test ## Second tier: packages that drive real QEMUs and disks, under the race detector
	CGO_ENABLED=1 $(GO) test -race -vet=off -p $(PACKAGES_AT_ONCE) -timeout 20m -run '$(QEMU_TESTS)' $$(grep -rl --include='*_test.go' '^func TestReal' $(RACE:colod/%=./%) | xargs dirname | sort -u)

.PHONY: test-faults test-disks test-guests test-lab
test-faults: setup ## Second tier: torture, partitions, planned operations, power failures, spare hosts
	$(E2E) -run '$(E2E_FAULTS)'
test-disks: setup ## Second tier: faults of disks, resizing, comparison, snapshots and backups
	$(E2E) -run '$(E2E_DISKS)'
test-guests: setup ## Second tier: other guests, clients, releases, and all other end-to-end tests
	$(E2E) -skip '$(E2E_MAIN)|$(E2E_FAULTS)|$(E2E_DISKS)|$(E2E_WEB)|$(E2E_ADVICE)'
test-lab: setup ## test-faults, test-disks and test-guests in one run, which keeps the processors busier
	$(E2E) -skip '$(E2E_MAIN)|$(E2E_WEB)|$(E2E_ADVICE)'

.PHONY: test-advice
test-advice: setup ## Second tier: provoke each kind of divergence, follow the report's advice, and count again
	$(E2E) -run '$(E2E_ADVICE)'

.PHONY: test-web
test-web: setup ## Second tier: the pages in Chromium, those of a real pair too (PICTURES=DIR leaves pictures)
	COLOD_PICTURES=$(PICTURES) CGO_ENABLED=1 $(GO) test -race -vet=off -count=1 -timeout 10m -run '$(WEB_TESTS)' ./coordinator ./internal/divergence/report
	COLOD_PICTURES=$(PICTURES) $(E2E) -run '$(E2E_WEB)'

.PHONY: test-long
test-long: setup ## The end-to-end campaigns in full, with their figures (hours)
	COLOD_LONG=1 CGO_ENABLED=1 $(GO) test -race -count=1 -v -timeout 1h -run '^Test(Hammer|RealLossesUnderLoad|RealPause|TwoContenders|Flips)$$' ./qmp ./coordinator/arbiter/etcd ./netfilter
	COLOD_LONG=1 COLOD_RESULTS=$(RESULTS) $(GO) test -count=1 -v -timeout 12h ./internal/test/e2e

.PHONY: fuzz
fuzz: FOR ?= 10m
fuzz: AT_ONCE ?= $(shell nproc)
fuzz: ## Give each parser random input for ten minutes (FOR=1m for less, AT_ONCE=6 for more at a time)
	@grep -rHoP --include='*_test.go' '^func \KFuzz\w+' . | sed -E 's,/[^/]*:, ,' | xargs -P $(AT_ONCE) -L 1 bash -c ' \
		out=$$($(GO) -C "$$0" test -vet=off -run "^$$" -fuzz "^$$1$$" -fuzztime $(FOR) -fuzzminimizetime 20x -parallel 1 . 2>&1) || { echo "$$0 $$1:"; tail -n 40 <<<"$$out"; exit 1; }; \
		echo "$$0 $$1: $$(grep -o "execs: [0-9]*" <<<"$$out" | tail -n 1)"'

.PHONY: campaign
campaign: setup ## One end-to-end campaign in full: make campaign TEST=TestLossOfNode
	COLOD_LONG=1 COLOD_RESULTS=$(RESULTS) $(GO) test -count=1 -v -timeout 4h -run '^$(TEST)$$' ./internal/test/e2e

BENCH = $(GO) run ./bench/cmd/bench -program $(or $(COLOD_PROGRAM),$(abspath $(BIN))) $(if $(ONLY),-only $(ONLY)) $(if $(CASE),-case $(CASE)) \
	$(if $(BASE),-base $(BASE)) $(if $(LIMIT),-limit $(LIMIT)) $(if $(SYSTEM),-system $(SYSTEM))

.PHONY: bench
bench: setup $(if $(findstring native-speed,$(ONLY)),setup-native) build ## Measure bench/REPORT.md, half an hour (root; LIMIT=20m, BASE=REVISION); ONLY=NAME,NAME or CASE=write/1 only prints
	$(BENCH)

.PHONY: bench-quick
bench-quick: setup setup-native build ## The same with small amounts, into a temporary directory: shows that it works
	$(if $(ONLY)$(CASE)$(SYSTEM),,$(BENCH) -quick -only disk-writes)
	$(if $(ONLY)$(CASE)$(SYSTEM),,$(BENCH) -quick -only native-speed -base '')
	$(BENCH) -quick

.PHONY: bench-report
bench-report: ## Write bench/REPORT.md anew from bench/results
	$(GO) run ./bench/cmd/bench -render

.PHONY: bench-compare
bench-compare: ## Compare the stages of the hot path with a revision: make bench-compare BASE=REVISION (WHAT=REGEXP, ROUNDS=10)
	@[[ -n "$(BASE)" ]] || { echo "bench-compare: BASE=REVISION is missing" >&2; exit 2; }
	bench/compare.sh $(BASE) $(WHAT)

.PHONY: test-upgrade
test-upgrade: setup build ## Run pairs of the newest release and this version under checked load and faults (BASE=REVISION, FOR=90s)
	deploy/test/upgrade.sh $(BIN) $(BASE)

.PHONY: deb
deb: build ## Build the Debian package in dist (reproducible)
	deploy/deb/build.sh $(VERSION) $(BIN) dist

.PHONY: tarball
tarball: build ## Build the tarball with checksums and bill of materials in dist
	deploy/tarball/build.sh $(VERSION) $(BIN) dist

.PHONY: release
release: VERSION := $(if $(filter file,$(origin VERSION)),$(NUMBER),$(VERSION))
release: build ## Pass both tiers of the tests, and build a signed release in dist: make release KEY=~/.ssh/id_ed25519 (VERSION=1.2.0)
	@[[ -z "$$(git status --porcelain)" ]] || { echo "release: there are changes that are not committed: git status" >&2; exit 1; }
	$(MAKE) test test-full
	deploy/release.sh "$(VERSION)" $(BIN) dist "$(KEY)"

.PHONY: check-deploy
check-deploy: setup-check build ## Second tier: check what is in deploy: units, scripts, playbooks, package, completion, man pages
	deploy/check.sh $(BIN)

.PHONY: test-ocf
test-ocf: setup setup-check build ## Run Pacemaker's ocf-tester with the agent against a real pair (root; some minutes)
	deploy/ocf/test.sh $(BIN)

.PHONY: test-libvirt
test-libvirt: setup build ## Adopt, import and export domains of a real libvirtd (root; says which packages it needs)
	deploy/libvirt/hook.sh $(BIN)
	deploy/libvirt/test.sh $(BIN)
	deploy/libvirt/protect.sh $(BIN)
	deploy/libvirt/domains.sh $(BIN)

.PHONY: test-deploy
test-deploy: test-playbooks ## Playbooks, guide, reboots and trials on booted hosts (root)
	deploy/test/removal.sh $(BIN)
	deploy/test/byhand.sh $(BIN)
	deploy/test/packages.sh $(BIN)
	deploy/test/reboot.sh $(BIN)
	deploy/test/trial.sh $(BIN)
	deploy/test/setup.sh $(BIN)
	deploy/test/certificates.sh $(BIN)
	deploy/test/restore.sh $(BIN)
	deploy/test/second-day.sh $(BIN)
	deploy/test/proxmox.sh $(BIN)
	deploy/test/yama.sh $(BIN)

.PHONY: test-manual
test-manual: setup setup-check build ## Type the manual's recipes and the examples of --help that test-deploy does not (root; needs debootstrap)
	deploy/test/manual-tasks.sh $(BIN)
	deploy/test/manual-moves.sh $(BIN)
	deploy/test/manual-network.sh
	deploy/test/manual-playbooks.sh $(BIN)
	deploy/test/examples.sh $(BIN)
	deploy/test/examples-lab.sh $(BIN)
	deploy/test/manual-source.sh $(BIN)

.PHONY: test-kvm
test-kvm: setup build ## Lose VMs and hosts that run with KVM, and try colod trial there (root; KEEP=DIR keeps the logs)
	$(if $(KEEP),KEEP=$(KEEP)/one) deploy/test/kvm.sh $(BIN) 1 vm 3
	$(if $(KEEP),KEEP=$(KEEP)/two) GUEST_CPU=host GUEST_SMP=2 GUEST_DISK=64M deploy/test/kvm.sh $(BIN) 2 both 4
	$(if $(KEEP),KEEP=$(KEEP)/operations) deploy/test/kvm-operations.sh $(BIN)
	$(if $(KEEP),KEEP=$(KEEP)/trial) HOSTS_KVM=auto deploy/test/trial.sh $(BIN) clean

.PHONY: clean
clean: ## Remove what was built; the download cache stays
	rm -rf bin dist
