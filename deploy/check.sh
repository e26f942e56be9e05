#!/bin/bash
# Static checks of everything below deploy: units, scripts, playbooks, package.
# Installs nothing; names the Debian package of a tool that is missing.
#
#   deploy/check.sh BINARY [NAMES]
#
# BINARY is a built colod: the package is made from it, twice, and must be equal.
# NAMES is a regular expression: only checks whose names match it are made.
set -euo pipefail
cd "$(dirname "$0")/.."
binary=$(realpath "${1:?usage: check.sh BINARY [NAMES]}")
names=${2:-.}

missing=()
for tool in systemd-analyze:systemd shellcheck:shellcheck yamllint:yamllint ansible-lint:ansible-lint ansible-playbook:ansible \
	lintian:lintian dpkg-deb:dpkg xz:xz-utils man:man-db bash:bash zsh:zsh fish:fish xmllint:libxml2-utils ocf-tester:resource-agents ssh-keygen:openssh-client; do
	PATH=$PATH:/usr/sbin command -v "${tool%%:*}" >/dev/null || missing+=("${tool##*:}")
done
if ((${#missing[@]})); then
	echo "check.sh: missing: apt-get install --no-install-recommends ${missing[*]}" >&2
	exit 1
fi
tmp=$(mktemp -d)
beside=() # groups of processes
# shellcheck disable=SC2317 # called at the end
end_all() {
	local p
	for p in "${beside[@]}"; do kill -- "-$p" 2>/dev/null || true; done
	rm -rf "$tmp"
}
trap end_all EXIT
failed=0
check() { # NAME CMD...: quiet unless it fails
	local name=$1 log status TIMEFORMAT='%1R s, processor %1U + %1S s'
	shift
	[[ $name =~ $names ]] || return 0
	log=$(mktemp -p "$tmp")
	# Not inside a condition: there bash ignores set -e, and only the last command of a function could fail.
	set +e
	{ time { (set -e; "$@") >"$log" 2>&1; }; } 2>"$log.time"
	status=$?
	set -e
	if ((status == 0)); then
		echo "ok      $name ($(<"$log.time"))"
	else
		echo "FAILED  $name: $*"
		sed 's/^/        /' "$log"
		failed=1
	fi
}
check_beside() { # NAME CMD...: check, while others are made
	set -m # a group of its own, which ends with this script
	(failed=0; check "$@"; exit "$failed") >"$tmp/beside${#beside[@]}" 2>&1 </dev/null &
	set +m
	beside+=($!)
}
join_beside() { # shows what they found
	local i
	for i in "${!beside[@]}"; do
		wait "${beside[i]}" || failed=1
		cat "$tmp/beside$i"
	done
	beside=()
}
# shellcheck disable=SC2317 # called by check
silent() { # CMD...: fails also when the command succeeds but says something
	"$@" >"$tmp/said" 2>&1 || { cat "$tmp/said"; return 1; }
	[[ ! -s $tmp/said ]] || { cat "$tmp/said"; return 1; }
}

# shellcheck disable=SC2317 # called by check
manuals() {
	local page
	for page in "$tmp"/x/usr/share/man/man?/*.gz; do
		echo ".lf 1 $page" # warnings name it
		gzip -dc "$page"
	done | groff -K utf8 -mandoc -wmac -rLL=80n -rLT=80n -Tutf8 -Z >/dev/null # as man runs it, once for all pages
}

# shellcheck disable=SC2317 # called by check
pages() { # WORD...: the command of these words, and every one below it that is not hidden, has its page
	local name sub help=("${@:2}" --help)
	(($# > 1)) || help=(help all)
	name=$(IFS=-; echo "$*")
	[[ -f $tmp/x/usr/share/man/man1/$name.1.gz ]] || { echo "no page $name(1)"; return 1; }
	while read -r sub; do
		pages "$@" "$sub" || return 1
	done < <("$binary" "${help[@]}" | sed -n '/^Usage:/,/^Flags:/s/^  \([a-z-]*\)  *[A-Z].*/\1/p' | grep -v -x -e colod -e help -e completion)
}

# shellcheck disable=SC2317 # called by check
completions() { # each shell reads its file, and completes a command
	local c=$tmp/x/usr/share
	bash -n "$c/bash-completion/completions/colod"
	zsh -n "$c/zsh/vendor-completions/_colod"
	fish -n "$c/fish/vendor_completions.d/colod.fish"
	"$binary" __complete adop 2>/dev/null | grep '^adopt' >/dev/null # -q would end the program while it writes
	"$binary" __complete snapshot rol 2>/dev/null | grep '^rollback' >/dev/null
}

# shellcheck disable=SC2317 # called by check
upgrade() { # what an upgrade runs ends no guest
	grep -q '^KillMode=process' "$tmp/x/lib/systemd/system/colod.service" || { echo "the unit would end the guests"; return 1; }
	# An upgrade calls the old prerm with upgrade, and the new preinst and postinst with the old version.
	: >"$tmp/ran"
	install -D -t "$tmp/host/usr/lib/colod" deploy/deb/check-downgrade
	script prerm upgrade 2.0.0
	script preinst upgrade 0.9.0
	script postinst configure 0.9.0
	script postrm upgrade 2.0.0
	! grep -E ' (stop|kill|disable|mask)( |$)' "$tmp/ran" || { echo "an upgrade stops the daemon or a guest"; return 1; }
}

# shellcheck disable=SC2317 # called by check
too_old() { # a host of a site is upgraded only from e72ed8ef or later
	local version
	rm -rf "$tmp/host"
	script preinst upgrade 5e641e2 # no site yet
	install -D /dev/null "$tmp/host/etc/colod/colod.yaml"
	for version in 5e641e2 1:0~20261215.1200+8913c78b 1:0.3.0~pre2422.2edf0223 1:0.3.0~pre2681.1f65dad7; do
		! script preinst upgrade "$version" 2>"$tmp/said" || { echo "$version is upgraded"; return 1; }
		grep 'First upgrade all hosts of the site to e72ed8ef' "$tmp/said"
	done
	for version in 1:0.3.0~pre2682.e72ed8ef 1:0.3.0~pre1.e72ed8e 1:0.3.0 "$(deploy/deb/build.sh "$(sed -n 's/^NUMBER *:= *//p' Makefile)-pre1.0abcdef")"; do
		script preinst upgrade "$version"
	done
	dpkg --compare-versions "$version" gt 1:0.3.0 || { echo "dpkg takes this version, $version, for a lower one than the base release's"; return 1; }
}

# shellcheck disable=SC2317 # called by check
own_units() { # an upgrade is refused while a unit of the administrator calls a removed command
	local line unit=$tmp/host/etc/systemd/system/colod.service.d/own.conf
	rm -rf "$tmp/host"
	for line in 'ExecStop=/usr/bin/colod handover --at-shutdown' 'ExecStop=-colod stop web1' "ExecStopPost = /bin/sh -c 'sync; colod vm shutdown'" 'ExecStart=colod clone web1 monday /srv/a.qcow2'; do
		install -D <(echo "$line") "$unit"
		! script preinst upgrade 1:0.3.0 2>"$tmp/said" || { echo "accepted: $line"; return 1; }
		grep -F "$unit:1:" "$tmp/said"
	done
	for line in 'ExecStop=/usr/bin/colod host handover' '#ExecStop=/usr/bin/colod handover' 'ExecStop=/usr/sbin/service colod stop' 'ExecStart=/usr/bin/colod snapshot clone a b c' \
		'ExecStart=colod clone web1 web2 --bridge br0'; do
		install -D <(echo "$line") "$unit"
		script preinst upgrade 1:0.3.0
	done
}

# shellcheck disable=SC2317 # called by checks
script() { # NAME ARGS...: runs a script of the package on the host in $tmp/host, with stand-ins for what would change this one
	local c
	if [[ ! -d $tmp/fake ]]; then
		dpkg-deb -e "$deb" "$tmp/control"
		mkdir -p "$tmp/fake"
		for c in systemctl networkctl deb-systemd-invoke deb-systemd-helper systemd-sysusers systemd-tmpfiles; do
			# shellcheck disable=SC2016 # for the script that is written
			printf '#!/bin/sh\necho "${0##*/} $*" >>"%s/ran"\n' "$tmp" >"$tmp/fake/$c"
			chmod 755 "$tmp/fake/$c"
		done
	fi
	DPKG_ROOT=$tmp/host PATH=$tmp/fake:$PATH sh "$tmp/control/$1" "${@:2}"
}

# shellcheck disable=SC2317 # called by check
running() { # a removal names the guests that run, and no others
	local run=$tmp/host/run/colod/vm start
	mkdir -p "$run/guest1" "$run/guest2" "$run/guest3"
	start=$(sed 's/.*) //' /proc/$$/stat | cut -d' ' -f20)
	printf '{\n  "format": 1,\n  "pid": %s,\n  "start_ticks": %s,\n  "args": []\n}\n' $$ "$start" >"$run/guest1/vm.json"
	printf '{\n  "format": 1,\n  "pid": %s,\n  "start_ticks": 1,\n  "args": []\n}\n' $$ >"$run/guest2/vm.json" # another had the number before
	script prerm remove 2>"$tmp/said"
	grep -q "^  guest1 (process $$)\$" "$tmp/said" || { echo "guest1 is not named:"; cat "$tmp/said"; return 1; }
	! grep -e guest2 -e guest3 "$tmp/said" || { echo "a guest is named that does not run"; return 1; }
	rm -r "$run"
	script prerm remove 2>"$tmp/said"
	[[ ! -s $tmp/said ]] || { cat "$tmp/said"; return 1; }
}

# shellcheck disable=SC2317 # called by check
purging() { # a purge deletes what colod wrote for itself, and nothing else; what stays is listed with its size
	local state=$tmp/host/var/lib/colod f
	local kept=(var/lib/colod/images/guest1.qcow2 var/lib/colod/guest2.qcow2 var/lib/colod/guests/guest3.img var/lib/colod/pairs/guest1/notes
		var/lib/colod/disks/guest1/0.active.qcow2 var/lib/colod/disks/guest1/ledger.json var/lib/colod/arbiter/guest1 var/lib/colod/events/my.jsonl var/lib/colod/backups/guest1.qcow2
		var/lib/colod-images/guest4.qcow2 etc/colod/colod.yaml etc/colod/ca/ca.key srv/guest5.img)
	local entries=(needed installation.id replaced-hosts site site-keys guests/g7 pairs/guest1/history backing/1.json)
	local own=(backup-mount.%2Fmnt agent-port-b audit.log drain arbiter.id arbiter.address notify certificates/node site-files/api.tokens events/00000001.jsonl checkpoints/00000001.jsonl reports/guest1/00000000000000000001.reports backups/guest1 backup-ages/guest1)
	rm -rf "$tmp/host"
	for f in "${kept[@]}"; do install -D <(head -c 100000 /dev/zero) "$tmp/host/$f"; done
	ln -s /srv/guest5.img "$state/guests/guest5.img"
	for f in "${own[@]}" "${entries[@]}"; do install -D <(printf 'colod-guest-1\n{}\n') "$state/$f"; done
	script postrm purge 2>"$tmp/said" || { cat "$tmp/said"; return 1; }
	for f in "${kept[@]}"; do [[ -s $tmp/host/$f ]] || { echo "/$f was deleted"; return 1; }; done
	for f in "${own[@]}"; do [[ ! -e $state/$f ]] || { echo "$f is left"; return 1; }; done
	[[ -L $state/guests/guest5.img && ! -e $state/reports ]] || { ls -R "$state"; return 1; }
	for f in var/lib/colod/images var/lib/colod/guest2.qcow2 var/lib/colod/disks var/lib/colod-images/guest4.qcow2 etc/colod/colod.yaml etc/colod/ca; do
		grep -Eq "^  [0-9.]+K[[:space:]]$tmp/host/$f\$" "$tmp/said" || { echo "/$f is not listed with its size:"; cat "$tmp/said"; return 1; }
	done
	local image # the entries stay while an image may remain
	for image in "" /var/lib/colod/guest2.qcow2 /dev/vg/inactive; do
		[[ -z $image ]] || echo '[{"name":"g","files":[{"path":"/var/lib/colod/gone.qcow2","written":true},{"path":"'"$image"'","written":true}]}]' >"$state/needed"
		script postrm purge 2>"$tmp/said"
		for f in "${entries[@]}"; do [[ -s $state/$f ]] || { echo "$f was deleted, although the image ${image:-guest4.qcow2} remains"; return 1; }; done
		for line in "purge keeps the VMs' settings" "$state/site-keys\$"; do grep -q "$line" "$tmp/said" || { cat "$tmp/said"; return 1; }; done
		rm -rf "$tmp/host/var/lib/colod-images"
	done
	echo '[{"name":"g","files":[{"path":"/srv/cd.iso"},{"path":"/var/lib/colod/gone.qcow2","written":true}]}]' >"$state/needed"
	script postrm purge 2>"$tmp/said"
	for f in "${entries[@]}"; do [[ ! -e $state/$f ]] || { echo "$f is left without an image"; return 1; }; done
	[[ -L $state/guests/guest5.img && -s $state/guests/guest3.img && -s $state/pairs/guest1/notes ]] || { ls -R "$state"; return 1; }
	rm -r "$tmp/host"
	mkdir -p "$state/events" "$tmp/host/etc/colod" "$tmp/host/run/colod"
	script postrm purge 2>"$tmp/said"
	[[ ! -s $tmp/said && ! -e $state && ! -e $tmp/host/etc/colod && ! -e $tmp/host/run/colod ]] || { echo "empty directories are left"; cat "$tmp/said"; return 1; }
}

# shellcheck disable=SC2317 # called by check
agent() { # ACTION [VARIABLE=VALUE...]: the resource agent, for a colod that does not answer
	env OCF_ROOT=/usr/lib/ocf HA_RSCTMP="$tmp/rsctmp" OCF_RESOURCE_INSTANCE=g OCF_RESKEY_pair=guest1 OCF_RESKEY_binary="$binary" \
		OCF_RESKEY_socket="$tmp/run/api.sock" OCF_RESKEY_CRM_meta_timeout=1000 "${@:2}" sh deploy/ocf/colod "$1" 2>"$tmp/said"
}

# shellcheck disable=SC2317 # called by check
stopping() { # stop succeeds only if the guest is known not to run
	local rc=0 vm=$tmp/run/vm/guest1
	mkdir -p "$vm"
	agent stop || { echo "no machine has ever run, and stop fails:"; cat "$tmp/said"; return 1; }
	printf '{\n  "pid": %s,\n  "start_ticks": %s,\n}\n' $$ "$(sed 's/.*) //' /proc/$$/stat | cut -d' ' -f20)" >"$vm/vm.json"
	agent stop || rc=$?
	[[ $rc == 1 && $(<"$tmp/said") == *"guest1 runs here (process $$), and colod does not answer"* ]] || { echo "a machine runs, and stop says $rc:"; cat "$tmp/said"; return 1; }
	rc=0
	agent demote || rc=$?
	[[ $rc == 1 ]] || { echo "a machine runs, and demote says $rc"; return 1; }
	rc=0
	agent stop OCF_RESKEY_binary=/nonexistent/colod || rc=$?
	[[ $rc == 1 ]] || { echo "without the program, stop says $rc"; return 1; }
	agent stop OCF_RESKEY_end_guest=false || { echo "the guest may run on, and stop fails"; return 1; }
	printf '{\n  "pid": %s,\n  "start_ticks": 1,\n}\n' $$ >"$vm/vm.json"
	agent stop || { echo "the machine has ended, and stop fails:"; cat "$tmp/said"; return 1; }
}

# shellcheck disable=SC2317 # called by check
by_name() { # without the parameter binary, the agent runs the colod of PATH
	mkdir -p "$tmp/path"
	printf '#!/bin/sh\ntouch "%s/path/ran"\nexit 3\n' "$tmp" >"$tmp/path/colod"
	chmod 755 "$tmp/path/colod"
	agent monitor env -u OCF_RESKEY_binary PATH="$tmp/path:$PATH" || true # colod does not answer
	[[ -e $tmp/path/ran ]] || { echo "colod was not run:"; cat "$tmp/said"; return 1; }
}

# As installed, in a root of its own: verify wants to find what the unit starts.
root=$tmp/root
mkdir -p "$root/usr/lib"
ln -s usr/lib "$root/lib" # Debian 13's systemd looks only in /usr
install -D "$binary" "$root/usr/bin/colod"
install -D -m 644 -t "$root/lib/systemd/system" deploy/systemd/*.service deploy/systemd/*.timer deploy/systemd/*.path
cp -r /lib/systemd/system "$root/lib/systemd/stock" 2>/dev/null
cp -rn "$root/lib/systemd/stock/." "$root/lib/systemd/system/"
install -D "$binary" "$root/usr/local/bin/colod-witness" # any program: the unit is looked at
install -m 644 -t "$root/lib/systemd/system" cmd/colod-witness/colod-witness@.service
check "unit: systemd-analyze verify" silent systemd-analyze verify --man=no --recursive-errors=no --root="$root" colod.service colod-handover.service colod-backup@mnt.timer colod-backup@mnt.service colod-cert-renew.{service,timer,path} colod-backup-wanted.{service,path} colod-nightly.timer colod-nightly.service colod-witness@a.service
check "unit: exposure at most 4.0" systemd-analyze security --offline=true --threshold=40 deploy/systemd/colod.service cmd/colod-witness/colod-witness@.service
mkdir -p "$root/etc"
check "users: systemd-sysusers" systemd-sysusers --dry-run --root="$root" "$PWD/deploy/systemd/colod.sysusers"
mapfile -t scripts < <(find deploy tools -name '*.sh')
check_beside "scripts: shellcheck" shellcheck -x "${scripts[@]}" deploy/deb/{preinst,postinst,prerm,postrm,check-downgrade} deploy/ocf/colod

check "pacemaker: metadata of the agent" sh -c "OCF_ROOT=/usr/lib/ocf sh deploy/ocf/colod meta-data | (cd /usr/share/resource-agents && xmllint --noout --valid -)"
check "pacemaker: stop succeeds only if the guest has ended" stopping
check "pacemaker: the agent finds colod by its name" by_name
check "libvirt: domain is well formed" xmllint --noout deploy/libvirt/domain.xml

cd deploy/ansible
check "playbooks: yamllint" yamllint -c .yamllint --strict .
check "playbooks: ansible-lint" ansible-lint --offline --nocolor --profile production
check "playbooks: syntax" ansible-playbook --syntax-check playbooks/*.yml
# Others come from collections, which drop them.
check "playbooks: their output is made by Ansible itself" grep -qx "stdout_callback = ansible.builtin.default" ansible.cfg
check_beside "playbooks: variables are read right, or refused at once" ../test/variables.sh "$binary"
check "playbooks: passwords and keys are used, and not shown" ../test/secrets.sh "$binary"
check "playbooks: they overwrite no disk" ../test/images.sh
check "playbooks: they wait for a guest that is being copied" ../test/waiting.sh
check "playbooks: they reload colod where that is enough" ../test/reloading.sh
check "playbooks: they keep the VMs of commands, and the group on the witness" ../test/keeping.sh
check "playbooks: only new VMs get a screen" ../test/screens.sh
check "playbooks: reports are collected although a host is away" ../test/away.sh
cd ../..

# Quickly compressed: what is compared and looked at is what is in them.
export SOURCE_DATE_EPOCH=1790000000 DPKG_DEB_COMPRESSOR_LEVEL=0 COLOD_XZ_LEVEL=0
ssh-keygen -q -t ed25519 -N '' -f "$tmp/key"
deploy/release.sh 1.0.0 "$binary" "$tmp/one" "$tmp/key" <(echo {}) >/dev/null
deb=$(ls "$tmp"/one/*.deb)
deploy/deb/build.sh 1.0.0 "$binary" "$tmp/two" >/dev/null
# shellcheck disable=SC2317 # called by check
candidates() { # a release is newer than its candidates and the builds before it, and all are newer than the release before
	local tag version last=1:1.1.9
	[[ $(dpkg-deb -f "$deb" Version) == "$(deploy/deb/build.sh 1.0.0)" ]] || { echo "the package has another version than build.sh says"; return 1; }
	for tag in v1.2.0-beta.1 1.2.0-pre99.45eb1691 1.2.0-pre100.0abcdef v1.2.0-rc1-4-gabcdef0 1.2.0rc2 v1.2.0; do
		version=$(deploy/deb/build.sh "$tag")
		dpkg --compare-versions "$last" lt "$version" || { echo "$tag is $version, not newer than $last"; return 1; }
		last=$version
	done
}
check "package: a release is newer than its candidates" candidates
check "package: no command that installs others removes one" deploy/test/installs.sh
check "package: two builds are equal" cmp "$deb" "$tmp/two/${deb##*/}"
# One package serves Debian 12 and 13. Debian 12's dpkg can lose a file that an upgrade moves from /lib to /usr/lib.
aliased=()
[[ ! -e /usr/share/lintian/tags/a/aliased-location.tag ]] || aliased=(--suppress-tags aliased-location)
check "package: lintian" lintian --allow-root "${aliased[@]}" --fail-on error,warning --tag-display-limit 0 "$deb"
deploy/tarball/build.sh 1.0.0 "$binary" "$tmp/two" >/dev/null
check "tarball: two builds are equal" cmp <(head -n 2 "$tmp/one/SHA256SUMS") "$tmp/two/SHA256SUMS"
# shellcheck disable=SC2317 # called by check
verified() ( # with the commands of docs/install.md
	deploy/test/recipe.sh verify-release >"$tmp/verify"
	[[ $(wc -l <"$tmp/verify") == 2 ]]
	cd "$tmp/one" && bash -e "$tmp/verify"
)
check "release: the guide's commands verify it" verified
check "release: its receipts are signed" grep -q ' colod-1.0.0-receipts.json$' "$tmp/one/SHA256SUMS"
# shellcheck disable=SC2317
forged() { ! (echo >>"$tmp/one/SHA256SUMS" && verified); }
check "release: changed checksums are found" forged
# shellcheck disable=SC2317
locked() { # the agent could sign, but nobody types the passphrase
	ssh-keygen -q -t ed25519 -N '' -f "$tmp/locked"
	# shellcheck disable=SC2016 # expanded by that shell
	SSH_ASKPASS=false SSH_ASKPASS_REQUIRE=force ssh-agent sh -c 'ssh-add -q "$3" && ssh-keygen -q -p -N passphrase -f "$3" && deploy/release.sh 1.0.0 "$@"' \
		- "$binary" "$tmp/three" "$tmp/locked" 2>&1 | tee "$tmp/refusal" || true
	grep -q 'cannot be opened' "$tmp/refusal" && [[ ! -e $tmp/three ]]
}
check "release: a key that stays locked is not published" locked
check "tarball: the guide's commands install it" deploy/test/tarball.sh "$tmp/one/colod-1.0.0-linux-$(dpkg --print-architecture).tar.xz"
dpkg-deb -x "$deb" "$tmp/x"
# shellcheck disable=SC2317 # called by check
noticed() { # FILE PROGRAM...: the file has a licence for each module that the linker has put into the programs
	local module count=0
	for module in std $(go version -m "${@:2}" | awk '$1 == "dep" && $2 != "colod" { print $2 }'); do
		grep -aqiE "^$module: (licen[cs]e|copying)" "$1" || { echo "$1 has no licence of $module"; return 1; }
		count=$((count + 1))
	done
	((count > 20))
}
check "package: the notices of all modules" noticed "$tmp/x/usr/share/doc/colod/third-party-notices" "$tmp"/x/usr/{bin/colod,lib/colod/colod-capture}
tar -xf "$tmp"/one/*.tar.xz -C "$tmp/two" --strip-components=1
check "tarball: the notices of all modules" noticed "$tmp/two/third-party-notices" "$tmp"/two/bin/*
witness=$tmp/one/colod-witness-1.0.0-linux
"$witness-$(go env GOARCH)" licenses >"$tmp/printed"
check "witness: prints the notices of all modules" noticed "$tmp/printed" "$witness-$(go env GOARCH)"
check "witness: has them on ARM too" noticed "$witness-arm64" "$witness-arm64"
check "manual pages: no warning" silent manuals
check "manual pages: one for every command" pages colod
check "completion: bash, zsh, fish" completions
check "package: an upgrade ends no guest" upgrade
check "package: an upgrade from too old a version is refused" too_old
check "package: an upgrade beside units with removed commands is refused" own_units
check "package: a removal names running guests" running
check "package: a purge deletes no guest's disk" purging
join_beside
exit $failed
