#!/bin/bash
# Types commands on hosts of deploy/test/hosts.sh as an administrator would: the manual's recipes, and the examples of --help.
# Sourced by the tests, after hosts.sh. The host "here" is this machine, in the current directory.
# shellcheck disable=SC2154 # top is set by hosts.sh

out=$HOSTS_DIR/out.log # the output of the last command

# recipe NAME prints the manual's block that begins with ```sh NAME.
recipe() { "$top"/deploy/test/recipe.sh "$1"; }

# run HOST COMMANDS runs them in root's home, and shows them with their output. It stops at the first one that fails.
# With ANSWER=TEXT they run on a terminal, on which TEXT and Enter are typed.
run() {
	local rc=0 shell=(bash -e -o pipefail -c "$2")
	[[ -z ${ANSWER+set} ]] || shell=(env TERM=dumb SHELL=/bin/bash script -qefc "set -e -o pipefail; $2" /dev/null)
	[[ $1 == here ]] || shell=(on "$1" env -C /root "${shell[@]}")
	printf %s "${ANSWER+$ANSWER$'\n'}" | "${shell[@]}" >"$out" 2>&1 || rc=${PIPESTATUS[1]}
	echo "   $1# ${2//$'\n'/$'\n'   $1# }"
	sed 's/^/      /' "$out"
	return "$rc"
}
passes() { run "$@" || die "this has failed: $2"; }
fails() { ! run "$@" || die "this has not failed: $2"; }
says() { grep -aq -e "$1" "$out" || die "the output lacks: $1"; }

# typed HOST NAME [SCRIPT] passes a recipe. The script for sed fills in what the reader has to, such as VERSION.
typed() {
	local commands
	commands=$(recipe "$2" | sed -e "${3:-}") || exit
	passes "$1" "$commands"
}

# interrupted HOST COMMAND TEXT [KEY] runs a command that does not end on its own on a terminal. When it has printed TEXT, Ctrl-C or KEY ends it.
interrupted() {
	local shell=(env TERM=xterm SHELL=/bin/bash script -qefc "stty rows 40 cols 160; $2" /dev/null) rc=0
	[[ $1 == here ]] || shell=(on "$1" env -C /root "${shell[@]}")
	: >"$out"
	# shellcheck disable=SC2094 # the key is pressed when the output has appeared
	{ hosts_wait 60 "no output" grep -aq -e "$3" "$out" || true; printf %b "${4:-\003}"; } | "${shell[@]}" >"$out" 2>&1 || rc=$?
	echo "   $1# $2"
	if ((rc != 0 && rc != 130)) || ! grep -aq -e "$3" "$out"; then die "$2 has ended with $rc, and should print $3: $(cat -v "$out")"; fi
}

# hosts_install HOST PACKAGE... installs packages of Debian that the hosts' own directory lacks. They are downloaded once.
hosts_install() {
	local name dir
	name=more-$(md5sum <<<"${*:2}" | cut -c1-8)
	dir=$base/$name
	if [[ ! -e $dir/Packages ]]; then
		mkdir -p "$dir/partial"
		apt-get -q -y --no-install-recommends -o Dir::State::status="$base/root/var/lib/dpkg/status" -o Dir::Cache::archives="$dir" -o Debug::NoLocking=1 \
			--download-only install "${@:2}" >"$HOSTS_DIR/$1.log" 2>&1 || die "$(tail "$HOSTS_DIR/$1.log")"
		(cd "$dir" && dpkg-scanpackages -m . >index 2>/dev/null && mv index Packages)
	fi
	mkdir -p "$HOSTS_DIR/$1/root/srv/$name"
	cp "$dir"/{*.deb,Packages} "$HOSTS_DIR/$1/root/srv/$name/"
	echo "deb [trusted=yes] file:/srv/$name ./" >"$HOSTS_DIR/$1/root/etc/apt/sources.list.d/$name.list"
	on "$1" env DEBIAN_FRONTEND=noninteractive sh -c "apt-get -q update && apt-get -q -y --no-install-recommends install ${*:2}" >"$HOSTS_DIR/$1.log" 2>&1 ||
		die "$(tail "$HOSTS_DIR/$1.log")"
}

# boot_sector FILE writes a raw image whose guest halts at once, so that it needs no processor.
boot_sector() { { printf '\xf4\xeb\xfd'; head -c 507 /dev/zero; printf '\x55\xaa'; head -c 1048064 /dev/zero; } >"$1"; }

# ask HOST ARGUMENTS EXPRESSION prints a Python expression of j, which is what colod prints with --json.
# shellcheck disable=SC2086 # several words
ask() { on "$1" colod $2 --json | python3 -c "import json, sys; j = json.load(sys.stdin); print($3)"; }
holds() { [[ $(ask "$@") == True ]]; }
protected() { holds "$1" "status $2" "j['pairs'][0]['state'] in ('protected', 'checkpointing')"; } # HOST VM
await() { # VM...: until hosts a and b show them as protected
	local g n
	for g in "$@"; do for n in a b; do hosts_wait 240 "$g is not protected on $n" protected "$n" "$g"; done; done
}

# site_up makes hosts a and b with the package, and the witness m. After colod setup, no host can log in to another.
site_up() {
	local n deb waits=()
	hosts_up a b m
	deb=$(hosts_deb 1.0.0)
	hosts_ssh a b m
	out=$HOSTS_DIR/m.log passes m 'apt-get -qq update && apt-get -qq -y --no-install-recommends install etcd-server >/dev/null' &
	waits+=($!)
	for n in a b; do
		out=$HOSTS_DIR/$n.log passes "$n" "apt-get -qq update && apt-get -qq -y --no-install-recommends install qemu-system-x86 qemu-utils /srv/shared/${deb##*/} >/dev/null" &
		waits+=($!)
		install -D -m 644 -t "$HOSTS_DIR/$n/root/usr/share/OVMF" /usr/share/OVMF/OVMF_{CODE,VARS}_4M.fd
	done
	for n in "${waits[@]}"; do wait "$n"; done
	install -m 755 "$binary" "$HOSTS_DIR/m/root/usr/bin/colod"
	passes a 'colod setup --ssh b --witness-ssh m'
	for n in a b; do on "$n" sh -c 'sed -i "/^listen:/a heartbeat: {interval: 200ms, timeout: 3s}" /etc/colod/colod.yaml; rm /usr/bin/ssh'; done
	guest_emulated a b
}
