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
NUMBER  := 0.3.0
VERSION ?= $(patsubst v%,%,$(shell $(EXPORTS) git describe --tags --exact-match --dirty 2>/dev/null || echo "$(NUMBER)$$( \
	n=$$(git rev-list --count HEAD 2>/dev/null) && echo "-pre$$n.$$(git describe --always --dirty --exclude='*')")"))

# As colod is built, so that all stages but the race detector share what is compiled.
export CGO_ENABLED := 0
# What is compiled and linted does not depend on the folder: another clone on this machine need not do it again.
# The version comes from VERSION, so Go need not ask git. The linker drops the data for debuggers anyway.
export GOFLAGS := $(filter-out -trimpath -buildvcs=% -gcflags=%,$(shell $(EXPORTS) $(GO) env GOFLAGS 2>/dev/null)) -trimpath -buildvcs=false -gcflags=all=-dwarf=false
# A test that lacks root or a program fails, where it would else be skipped (internal/test/need).
export COLOD_STRICT := 1

# Packages whose tests run under the race detector: those that start a goroutine, also in a test, or have a lock.
CONCURRENT = { grep -rlE --include='*.go' '^\s*go [[:alpha:](]|\.Go\(|\.AfterFunc\(' .; grep -rlE --include='*.go' --exclude='*_test.go' '"sync(/atomic)?"' .; }
TESTED = $(eval TESTED := $(filter-out ./cmd/internal/test/e2e,$(patsubst colod/%,./%,$(shell $(EXPORTS) $(GO) list -buildvcs=false -find ./...))))$(TESTED)
RACED = $(eval RACED := $(filter $(shell $(CONCURRENT) | xargs dirname),$(TESTED)))$(RACED)
# Those of them that take longest. They begin first, so that none of them ends alone.
SLOW_RACE := ./coordinator ./cmd/internal/cli ./coordinator/arbiter/etcd ./proxy
# Many tests wait for a time limit, so one package more is tested at once than there are processors.
PACKAGES_AT_ONCE := $(shell echo $$(($$(nproc) + 1)))
# All others but the end-to-end tests, which run alone.
UNIT = $(filter-out $(RACED),$(TESTED))

# The compiler and the linker are faster with fewer garbage collections. The tests keep Go's default.
FAST_TOOLS := -toolexec 'env GOGC=400'
# The gate sets GATE to its seed. It reads the skips from the output, and takes no result from Go's cache.
GO_TEST = test $(FAST_TOOLS) -vet=off $(if $(GATE),-v -count=1)
ifdef GATE
export COLOD_SEED := $(GATE)
export RAPID_SEED := $(GATE)
endif

# The packages with a test whose name begins with this pattern.
packages_with = $(sort $(shell grep -rlE --include='*_test.go' '^func $(1)' . | xargs dirname))

# The tests have two tiers: 'make test', and the groups of 'make test-full'. A test that no list below names is in the first tier, or
# in test-guests if it is an end-to-end test. So none can be left out.
QEMU_TESTS    := ^TestReal
WEB_TESTS     := InChromium$$
E2E_MAIN      := ^Test(Status|StaticAgrees|RandomDiverges|Transcripts|LossOf(Primary|Secondary|Node)|OtherFaults|Demo|Disk|RandomCommands|EachAdviceIsFollowed)$$
E2E_SAMPLES   := ^TestPartitions$$/^both-ways$$|^TestPlannedOperations$$/^switchover$$
E2E_FAULTS    := ^Test(Torture.*|SlowCopy|HungVM|Power.*|Lives|Partitions|Blips|PlannedOperations|ArbiterNotReady|.*Spare|FailoversInARow|MuteSecondary|FrozenColod|Night|BackToBack|ClientsNetwork)$$
E2E_DISKS     := ^Test(Disk.+|Large|Care|Resync|Restore|RestoreAfterChanges|NBDClientDuringADrain)$$
E2E_WEB       := ^Test(Reports|SitePage)$$
E2E_ADVICE    := ^TestAdvice$$
# Those of test-lab that read pages. TestUnitsKnowTheirPages in docs checks the list.
E2E_PAGES     := ^Test(OrdinaryVM|OrderlyReboot|DrainHost|Upgrade|UpgradeOfSite)$$
# This one fills two units.
E2E_STORIES   := ^TestDiskStories$$
# VERBOSE= prints only the output of the end-to-end tests that fail.
VERBOSE       ?= -v
E2E            = $(GO) test $(FAST_TOOLS) -vet=off -count=1 $(VERBOSE) -timeout 150m ./cmd/internal/test/e2e
# The seed of all random choices in 'make test'. The second tier takes another one in each run, and prints it.
SEED ?= $(or $(GATE),1)

# Every script that can be run in these folders is a test, unless its head says that it is a tool. One that neither deploy/check.sh
# nor a target below names is in test-libvirt, test-manual or test-deploy. So none can be left out.
SCRIPTS = $(shell find deploy/test deploy/libvirt deploy/ocf -name '*.sh' -perm -u+x | sort | xargs grep -L '^. This is a tool, not a test')
NAMED_SCRIPTS = $(shell { grep -oP '^check.*\K\btest/[\w-]+\.sh' deploy/check.sh; grep -oP '^\t.*deploy/\K\w+/[\w-]+\.sh' Makefile; } | sed 's,^,deploy/,')
LIBVIRT_SCRIPTS = $(filter deploy/libvirt/%,$(SCRIPTS))
MANUAL_SCRIPTS = $(filter deploy/test/manual-% deploy/test/examples%,$(SCRIPTS))
DEPLOY_SCRIPTS = $(filter-out $(NAMED_SCRIPTS) $(LIBVIRT_SCRIPTS) $(MANUAL_SCRIPTS),$(SCRIPTS))
# This runs all that it is given, also after a failure, and prints the time of each.
run_targets = deploy/test/stages.sh -k $(foreach target,$(1),'make $(target)')

# colod-witness is a Go module of its own, so that etcd's server is no dependency of colod.
WITNESS := $(GO) -C cmd/colod-witness

# Where campaigns write their figures, one JSON object a line.
RESULTS ?= $(CURDIR)/results.jsonl
# The campaign that 'make campaign' runs.
TEST ?= TestTorture

# What tools/setup.sh looks for. Most are a program that shows whether a Debian package is there, and the package.
LAB := root apt /dev/net/tun:tun
TOOLS := $(LAB) /dev/loop-control:loop /dev/fuse:fuse \
	qemu-system-x86_64:qemu-system-x86 qemu-img:qemu-utils mkfs.ext4:e2fsprogs mkfs.xfs:xfsprogs ip:iproute2 bridge:iproute2 ethtool:ethtool \
	tcpdump:tcpdump ssh:openssh-client scp:openssh-client redis-cli:redis-tools iperf3:iperf3 wget:wget curl:curl \
	socat:socat cc:gcc dpkg-deb:dpkg etcd:etcd-server promtool:prometheus tshark:tshark \
	git:git pkill:procps sfdisk:fdisk lzop:lzop zstd:zstd xz:xz-utils genisoimage:genisoimage
# Those that only the second tier of the tests needs.
MORE_TOOLS := tmux:tmux chromium:chromium node:nodejs npm:npm mmdebstrap:mmdebstrap
# The same for the demo, which is the first thing that people run.
DEMO_TOOLS := $(LAB) qemu-system-x86_64:qemu-system-x86 ip:iproute2 ssh:openssh-client cc:gcc
# Files, and their packages.
FILES := /usr/include/stdio.h:libc6-dev /usr/lib*/*/libjemalloc.so.2:libjemalloc2 /etc/ssl/certs/ca-certificates.crt:ca-certificates \
	/usr/share/OVMF/OVMF_CODE_4M.fd:ovmf /usr/share/novnc/core/rfb.js:novnc
DEMO_FILES := $(wordlist 1,3,$(FILES))
# The same for a new Debian in a directory, and for booted hosts.
ROOT_TOOLS := root mmdebstrap:mmdebstrap mkfs.ext4:e2fsprogs git:git
HOSTS_TOOLS := debootstrap:debootstrap dpkg-scanpackages:dpkg-dev ansible-playbook:ansible openssl:openssl \
	grub-mkrescue:grub-common xorriso:xorriso mformat:mtools cpio:cpio
# The same for the programs that the benchmark native-speed runs.
NATIVE_TOOLS := javac:default-jdk-headless xz:xz-utils git:git
# The same for the tests with a real libvirtd, and for the model.
LIBVIRT_TOOLS := libvirtd:libvirt-daemon virsh:libvirt-clients virt-install:virtinst
LIBVIRT_FILES := /usr/lib/*/libvirt/connection-driver/libvirt_driver_qemu.so:libvirt-daemon-driver-qemu
MODEL_TOOLS := spin:spin cc:gcc
# The same for what checks deploy.
CHECK_TOOLS := systemd-analyze:systemd shellcheck:shellcheck yamllint:yamllint ansible-lint:ansible-lint ansible-playbook:ansible \
	lintian:lintian dpkg-deb:dpkg xz:xz-utils man:man-db zsh:zsh fish:fish xmllint:libxml2-utils ocf-tester:resource-agents ssh-keygen:openssh-client

# Where the modules of npm are that drive the pages; never in the tree.
WEB := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/colod/web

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

.PHONY: test
test: export COLOD_SEED := $(SEED)
test: export RAPID_SEED := $(SEED)
test: export COLOD_SAMPLE := 1
test: setup-test ## Run the first tier of the tests: the main job on real QEMU pairs, and the packages (root; ACCEL=kvm, RACE=yes, SEED=2)
	@$(EXPLAIN_ACCEL)
	@deploy/test/stages.sh 'make compile/e2e' 'make -j2 e2e-main compile/others' $(if $(filter-out no 0,$(RACE)),'make unit' 'make race','make packages')

# The other tests are compiled in the time that the labs leave. Their own stage reports an error.
COMPILE = list $(FAST_TOOLS) -e -export -test -f ' '
compile/e2e:
	@$(GO) $(COMPILE) ./cmd/internal/test/e2e ./cmd/colod ./cmd/colod-capture >/dev/null
compile/others:
	@chrt --idle 0 $(GO) $(COMPILE) ./... >/dev/null
	@chrt --idle 0 $(WITNESS) $(COMPILE) . >/dev/null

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
lint: ## Check format, go vet and staticcheck
	@unformatted=$$(gofmt -l $$($(GO) list -f '{{.Dir}}' ./...) cmd/colod-witness); \
	if [[ -n "$$unformatted" ]]; then echo "not formatted (gofmt -w):"; echo "$$unformatted"; exit 1; fi
	$(GO) vet ./...
	$(GO) vet -tags kvm ./qmp
	$(GO) tool -modfile=tools/go.mod staticcheck ./...
	$(WITNESS) vet .
	$(WITNESS) tool -modfile=../../tools/go.mod staticcheck .

.PHONY: unit
unit: setup-test ## Run the tests of packages without goroutines
	@$(GO) $(GO_TEST) -p $(PACKAGES_AT_ONCE) -timeout 10m -skip '$(WEB_TESTS)|^TestInjectedFaults$$' $(UNIT)

# To cache a result, Go looks at each path that the tests have opened, which takes minutes for these.
test_concurrent = $(GO) $(GO_TEST) $(1) -count=1 -p $(PACKAGES_AT_ONCE) -timeout 30m -skip '$(WEB_TESTS)|$(QEMU_TESTS)$(2)'

.PHONY: concurrent packages race
concurrent: setup-test ## Run the tests of all other packages and of colod-witness
	@echo "$(words $(RACED)) packages; the first result takes a few minutes"
	@$(MAKE) -j2 concurrent/colod concurrent/witness
concurrent/colod:
	@$(call test_concurrent) $(SLOW_RACE) $(RACED)
concurrent/witness:
	@$(WITNESS) $(GO_TEST) -timeout 10m .
# Both in one run, so that tests which compute fill the time in which others wait.
packages: PACKAGES_AT_ONCE := $(shell echo $$(($$(nproc) + 2)))
packages: setup-test ## unit and concurrent together
	@echo "$(words $(TESTED)) packages; the first result takes a few minutes"
	@$(MAKE) -j2 packages/colod concurrent/witness PACKAGES_AT_ONCE=$(PACKAGES_AT_ONCE)
packages/colod:
	@$(call test_concurrent,,|^TestInjectedFaults$$) $(SLOW_RACE) ./netfilter ./qmp ./docs ./coordinator/internal/test/sim $(RACED) $(UNIT)
race: setup-test race/witness ## The same under the race detector
	@CGO_ENABLED=1 $(call test_concurrent,-race) $(SLOW_RACE) $(RACED)

.PHONY: e2e-main
e2e-main: setup-test ## Run the end-to-end tests of the main job: equal and different output, each kind of loss, a switchover, disks
	@qemu-system-x86_64 --version | sed -n 1p
	$(E2E) -run '$(E2E_MAIN)|$(E2E_SAMPLES)'

##@ The second tier (root)

.PHONY: test-due test-full
test-due: bin/gate ## Run the units that a release still needs: the core, and those whose own files have changed (FOR=150m, ONLY=REGEXP, REQUIRE=kvm)
	@$(RUN_GATE)
test-full: bin/gate ## The same, and then all other units that have not passed with this code (hours)
	@$(RUN_GATE) -all

.PHONY: test-qemu
test-qemu: setup-test ## Packages that drive real QEMUs and disks, under the race detector
	CGO_ENABLED=1 $(GO) $(GO_TEST) -race -p $(PACKAGES_AT_ONCE) -timeout 20m -run '$(QEMU_TESTS)' $(filter $(RACED),$(call packages_with,TestReal))

.PHONY: test-injected
test-injected: setup-test ## Remove one safety step after the other, and see a test fail for each
	COLOD_FAULTS=1 $(GO) test -vet=off -count=1 -v -timeout 60m -run '^TestInjectedFaults$$' ./internal/test/faults

.PHONY: test-web
test-web: setup ## The pages in Chromium, those of a real pair too (PICTURES=DIR leaves pictures)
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
test-disks: setup ## Faults of disks, resizing, comparison, snapshots and backups
	$(E2E) -run '$(E2E_DISKS)'
test-guests: setup ## Other VMs, clients, releases, and all other end-to-end tests
	$(E2E) -skip '$(E2E_MAIN)|$(E2E_FAULTS)|$(E2E_DISKS)|$(E2E_WEB)|$(E2E_ADVICE)'
test-lab: setup ## test-faults, test-disks and test-guests in one run, which keeps the processors busier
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
test-upgrade: setup build ## Run pairs of the newest release and this version under checked load and faults (BASE=REVISION, FOR=90s)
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

# The units of the gate. Each takes about 15 minutes at most on two processors. Tests in docs/makefile_test.go fail for a test or a
# script that none of them runs.

LAB_UNITS    := $(addprefix lab/,1 2 3 4 5 6)
STORY_UNITS  := $(addprefix stories/,1 2 3 4) notes/1 notes/2
RACE_UNITS   := $(addprefix race/,coordinator-1 coordinator-2 parts others)
PLAYS        := two-1 two-2 three-1 three-2
DEPLOY_UNITS := $(PLAYS:%=playbooks/%) trial/faults
NEWEST_UNITS := newest/qemu newest/deploy newest/two-1
KVM_UNITS    := $(addprefix kvm/,counts one two modes planned bond trial trial-bond)
CORE_SCRIPTS := $(addprefix deploy/test/,setup.sh reboot.sh restore.sh)

# After its name, a unit has its traits (parseUnit in internal/test/gate):
#   core      it must pass at the signed code. Those that have found most faults come first
#   a kind    of files that it reads beside the code, such as tests or pages
#   a path    the beginning of its own files. A unit outside the core is due only when these change
uses = $$(tools/uses.sh $(addprefix deploy/,$(1)))
E2E_READS  = e2e $(call uses,test/disk.sh test/qemu.sh)
ROOT_FILES = deploy/test/root.sh tools/setup.sh tools/path.sh
PLAY_FILES = deploy/ansible/ $(call uses,test/playbooks.sh)
KVM_FILES  = deploy/test/kvm $$(tools/uses.sh deploy/test/kvm*.sh | sed 's,deploy/test/kvm\S* ,,g')
.PHONY: list-units
list-units: ## Name the units, each of which is a target
	@printf '%s core tests\n' $(filter-out notes/2,$(STORY_UNITS))
	@printf "%s core $(E2E_READS)\n" $(LAB_UNITS) lab/stories-1 'lab/pages pages' 'e2e-main pages' test-advice 'test-web tests assets'
	@printf '%s core tests e2e\n' lint 'unit pages scripts assets' 'race/internal pages scripts'
	@printf '%s core tests pages\n' $(patsubst race/parts,'race/parts assets',$(RACE_UNITS)) race/witness test-qemu test-injected
	@printf '%s core\n' 'newest/qemu e2e pages $(ROOT_FILES)' "kvm/one $(KVM_FILES)" "test-upgrade pages $(call uses,test/upgrade.sh)"
	@for script in $(CORE_SCRIPTS) $(filter-out $(CORE_SCRIPTS),$(LIBVIRT_SCRIPTS) $(DEPLOY_SCRIPTS) $(MANUAL_SCRIPTS)); do \
		has() { grep -qE "^[^#]*($$1)" $$script && echo "$$2"; }; \
		echo run/$$script $$([[ '$(CORE_SCRIPTS)' == *$$script* ]] && echo core) $$(has 'typed|recipe|\.md\b' pages) \
			$$(has 'go test' 'tests kernel internal/sys/sandbox/') $$(has ansible deploy/ansible/) $$(tools/uses.sh $$script); \
	done
	@printf '%s cmd/internal/test/stories/\n' 'notes/2 tests' 'lab/stories-2 e2e cmd/internal/test/e2e/stories_test.go'
	@printf '%s\n' 'model docs/dev/model/' "test-ocf deploy/ocf/" "trial/faults $(call uses,test/trial.sh)" 'check-deploy pages scripts deploy/'
	@printf '%s $(ROOT_FILES)\n' 'test-debian13 e2e pages deploy/test/recipe.sh' 'newest/deploy pages scripts deploy/check.sh deploy/ansible/'
	@printf "%s $(PLAY_FILES)\n" $(PLAYS:%=playbooks/%) 'newest/two-1 $(ROOT_FILES)'
	@printf "%s $(KVM_FILES)\n" 'kvm/netfilter tests pages kernel netfilter/ proxy/internal/flooded/' 'kvm/qmp tests qmp/kvm_test.go' $(filter-out kvm/one,$(KVM_UNITS)) \
		'kvm/hardware needs=kvm' | sed "/^kvm.trial/s,$$, $(call uses,test/trial.sh),"

race/coordinator-1: TO_RACE = -run '^Test[A-Q]' ./coordinator
race/coordinator-2: TO_RACE = -run '^(Test[^A-Q]|[^T])' ./coordinator
race/parts: TO_RACE = $(filter ./coordinator/%,$(RACED))
race/internal: TO_RACE = $(filter ./internal%,$(RACED))
race/others: TO_RACE = $(filter-out ./coordinator% ./internal%,$(RACED))
$(RACE_UNITS) race/internal: setup-test
	CGO_ENABLED=1 $(call test_concurrent,-race) $(TO_RACE)
race/witness: setup-test
	CGO_ENABLED=1 $(WITNESS) $(GO_TEST) -race -timeout 10m .

# The other tests of test-lab are dealt out in turns.
$(LAB_UNITS): lab/%: setup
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

# A probe prints "missing: REASON" if this machine cannot run the units that need it.
probe/kvm: setup-demo build
	trap '$(BIN) lab --name kvm-$$$$ down' EXIT; lab=$$($(BIN) lab --name kvm-$$$$ up --native --json); \
	[[ $$lab == *'"accel": "kvm"'* ]] || echo "missing: $$([[ -e /dev/kvm ]] && echo "no VM runs with this machine's /dev/kvm" || echo "this machine has no /dev/kvm")"

# Where the gate keeps its logs.
RECEIPTS ?= receipts
# The gate ends with make.
RUN_GATE = exec setpriv --pdeathsig TERM bin/gate -receipts '$(RECEIPTS)' -only '$(ONLY)' -require '$(REQUIRE)' $(if $(FOR),-for '$(FOR)')
.PHONY: bin/gate
bin/gate: | bin
	@$(GO) build -o $@ ./internal/test/gate

##@ The same tests in other cuts, or for longer

.PHONY: e2e
e2e: ## Run all end-to-end tests: real QEMU pairs, real clients, real faults
	$(E2E)

.PHONY: test-vm
test-vm: setup ## Protect a Debian with its own boot loader, nginx, PostgreSQL and agent: a part of test-guests (root)
	$(GO) test -count=1 -v -timeout 20m -run '^TestOrdinaryVM$$' ./cmd/internal/test/e2e

.PHONY: test-kvm-quick
test-kvm-quick: setup build ## Lose a VM that runs with KVM, on an emulated host if this machine has none (root)
	deploy/test/kvm.sh $(BIN) 1 vm 1

.PHONY: campaign
campaign: setup ## One end-to-end campaign in full: make campaign TEST=TestLossOfNode
	COLOD_LONG=1 COLOD_RESULTS=$(RESULTS) $(GO) test -count=1 -v -timeout 4h -run '^$(TEST)$$' ./cmd/internal/test/e2e

.PHONY: test-long
test-long: setup ## The end-to-end campaigns in full, with their figures (hours)
	COLOD_LONG=1 CGO_ENABLED=1 $(GO) test -race -count=1 -v -timeout 1h -run '^Test(Hammer|RealLossesUnderLoad|RealPause|TwoContenders|Flips)$$' ./qmp ./coordinator/arbiter/etcd ./netfilter
	COLOD_LONG=1 COLOD_RESULTS=$(RESULTS) $(GO) test -count=1 -v -timeout 12h ./cmd/internal/test/e2e

.PHONY: fuzz
fuzz: FOR ?= 10m
fuzz: AT_ONCE ?= $(shell nproc)
fuzz: ## Give each parser random input for ten minutes (FOR=1m for less, AT_ONCE=6 for more at a time)
	@grep -rHoP --include='*_test.go' '^func \KFuzz\w+' . | sed -E 's,/[^/]*:, ,' | xargs -P $(AT_ONCE) -L 1 bash -c ' \
		out=$$($(GO) -C "$$0" test -vet=off -run "^$$" -fuzz "^$$1$$" -fuzztime $(FOR) -fuzzminimizetime 20x -parallel 1 . 2>&1) || { echo "$$0 $$1:"; tail -n 40 <<<"$$out"; exit 1; }; \
		echo "$$0 $$1: $$(grep -o "execs: [0-9]*" <<<"$$out" | tail -n 1)"'

##@ Benchmarks

BENCH = $(GO) run ./bench/cmd/bench -program $(or $(COLOD_PROGRAM),$(abspath $(BIN))) $(if $(ONLY),-only $(ONLY)) $(if $(CASE),-case $(CASE)) \
	$(if $(BASE),-base $(BASE)) $(if $(LIMIT),-limit $(LIMIT)) $(if $(SYSTEM),-system $(SYSTEM)) $(if $(PART),-part $(PART))

.PHONY: bench
bench: setup setup-native build ## Measure bench/REPORT.md, over an hour (root; LIMIT=60m, PART=loads); ONLY=NAME,NAME or CASE=write/1 only prints
	$(BENCH)

.PHONY: bench-quick
bench-quick: setup setup-native build ## The same with small amounts, into a temporary directory: shows that it works
	$(if $(ONLY)$(CASE)$(SYSTEM)$(PART),,$(BENCH) -quick -only native-speed -case real-pair)
	$(BENCH) -quick

.PHONY: bench-report
bench-report: ## Write bench/REPORT.md anew from bench/results
	$(GO) run ./bench/cmd/bench -render

.PHONY: bench-compare
bench-compare: ## Compare the stages of the hot path with a revision: make bench-compare BASE=REVISION (WHAT=REGEXP, ROUNDS=10)
	@[[ -n "$(BASE)" ]] || { echo "bench-compare: BASE=REVISION is missing" >&2; exit 2; }
	bench/compare.sh $(BASE) $(WHAT)

##@ Releases and this machine

.PHONY: release
release: VERSION := $(if $(filter file,$(origin VERSION)),$(NUMBER),$(VERSION))
release: bin/gate ## Finish test-due, then build the commit's signed release in dist: make release KEY=~/.ssh/id_ed25519 (FOR=150m, VERSION=1.2.0)
	@[[ -r "$(KEY_FILE)" ]] || { echo "release: KEY=FILE must name the SSH key that signs it; ssh-keygen -t ed25519 makes one" >&2; exit 1; }
	@$(RUN_GATE) -key '$(KEY_FILE)' -version '$(VERSION)'
# Not every shell expands the ~ in KEY=~/FILE.
KEY_FILE = $(patsubst ~/%,$(HOME)/%,$(KEY))

.PHONY: tarball
tarball: build ## Build the tarball with checksums and bill of materials in dist
	deploy/tarball/build.sh $(VERSION) $(BIN) dist

.PHONY: install
install: PREFIX ?= /usr/local
install: build ## Install the programs in PREFIX/bin (PREFIX=/usr/local, DESTDIR=); hosts need the package
	install -D -m 755 -t "$(DESTDIR)$(PREFIX)/bin" $(BIN) $(dir $(BIN))colod-capture

.PHONY: setup setup-packages setup-test setup-check setup-demo setup-root setup-hosts setup-native setup-libvirt setup-model
setup-packages: TOOLS += $(MORE_TOOLS)
setup-check: TOOLS := $(CHECK_TOOLS)
setup-demo: TOOLS := $(DEMO_TOOLS)
setup-demo: FILES := $(DEMO_FILES)
setup-root: TOOLS := $(ROOT_TOOLS)
setup-root: FILES :=
setup-hosts: TOOLS += $(HOSTS_TOOLS)
setup-hosts: FILES += /usr/lib/grub/i386-pc/cdboot.img:grub-pc-bin /usr/lib/grub/x86_64-efi/kernel.img:grub-efi-amd64-bin
setup-native: TOOLS := $(NATIVE_TOOLS)
setup-native: FILES :=
setup-libvirt: TOOLS := $(LIBVIRT_TOOLS)
setup-libvirt: FILES := $(LIBVIRT_FILES)
setup-model: TOOLS := $(MODEL_TOOLS)
setup-model: FILES := $(firstword $(FILES))
setup-packages setup-test setup-check setup-demo setup-root setup-hosts setup-native setup-libvirt setup-model:
	@set -f; GO='$(GO)' GOAL='make $(MAKECMDGOALS)' tools/setup.sh $(TOOLS) $(FILES)

setup: setup-packages ## Install what most tests need, from Debian's packages (root)
	@if ! cmp -s coordinator/web/test/package-lock.json $(WEB)/installed; then \
		echo "setup: installing Playwright in $(WEB)"; \
		mkdir -p $(WEB); \
		cp coordinator/web/test/{package.json,package-lock.json,.npmrc} $(WEB)/; \
		npm ci --no-audit --no-fund --loglevel=error --prefix $(WEB); \
		cp coordinator/web/test/package-lock.json $(WEB)/installed; \
	fi

.PHONY: clean
clean: ## Remove what was built; the download cache stays
	rm -rf bin dist
