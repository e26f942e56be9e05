# Part of the Makefile: what the demo, the tests and the benchmarks need on this machine.

# What tools/setup.sh looks for. Most are a program that shows whether a Debian package is there, and the package.
LAB := root apt /dev/net/tun:tun
TOOLS := $(LAB) /dev/loop-control:loop /dev/fuse:fuse \
	qemu-system-x86_64:qemu-system-x86 qemu-img:qemu-utils mkfs.ext4:e2fsprogs mkfs.xfs:xfsprogs ip:iproute2 bridge:iproute2 ethtool:ethtool \
	tcpdump:tcpdump ssh:openssh-client scp:openssh-client redis-cli:redis-tools iperf3:iperf3 wget:wget curl:curl \
	socat:socat cc:gcc dpkg-deb:dpkg etcd:etcd-server promtool:prometheus tshark:tshark \
	git:git pkill:procps sfdisk:fdisk lzop:lzop zstd:zstd xz:xz-utils genisoimage:genisoimage
# Those that only the second tier of the tests needs.
MORE_TOOLS := tmux:tmux mmdebstrap:mmdebstrap
# The same for the tests of the pages.
WEB_TOOLS := node chromium:chromium nginx:nginx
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
CHECK_TOOLS := ip:iproute2 systemd-analyze:systemd shellcheck:shellcheck yamllint:yamllint ansible-lint:ansible-lint ansible-playbook:ansible \
	lintian:lintian dpkg-deb:dpkg xz:xz-utils man:man-db zsh:zsh fish:fish xmllint:libxml2-utils ocf-tester:resource-agents ssh-keygen:openssh-client

# Where the modules of npm are that drive the pages; never in the tree.
WEB := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/colod/web

INSTALL_PLAYWRIGHT = if ! cmp -s coordinator/server/web/test/package-lock.json $(WEB)/installed; then \
	echo "setup: installing Playwright in $(WEB)"; \
	mkdir -p $(WEB); \
	cp coordinator/server/web/test/{package.json,package-lock.json,.npmrc} $(WEB)/; \
	npm ci --no-audit --no-fund --loglevel=error --prefix $(WEB); \
	cp coordinator/server/web/test/package-lock.json $(WEB)/installed; \
	fi

.PHONY: setup-browser setup-test setup-check setup-demo setup-root setup-hosts setup-native setup-libvirt setup-model
setup: TOOLS += $(MORE_TOOLS)
setup-browser: TOOLS := $(WEB_TOOLS)
setup-browser: FILES :=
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
setup setup-browser setup-test setup-check setup-demo setup-root setup-hosts setup-native setup-libvirt setup-model:
	@set -f; GO='$(GO)' GOAL='make $(MAKECMDGOALS)' tools/setup.sh $(TOOLS) $(FILES)

