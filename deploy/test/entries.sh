#!/bin/bash
# Adds a VM in each way and on each host of deploy/test/hosts.sh, without ssh. The same tasks follow from alternating hosts.
# Each VM has the name of the deleted one before it.
#
#   deploy/test/entries.sh BINARY
#
# KEEP=DIR keeps the logs, and COLOD_DEB=PATH is taken instead of a package of BINARY.
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: entries.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT
images=/var/lib/colod-images

# is_empty HOST: nothing is left of any VM.
is_empty() {
	holds "$1" status "not j['pairs'] and not j.get('warnings')" &&
		[[ -z $(on "$1" sh -c "ls -A $images; pgrep -a colod-web1; ip -brief link | grep -E '^(vm|card|spare|colod[0-9])' || true") ]]
}
await_empty() { for n in a b; do hosts_wait 30 "something is left on $n" is_empty "$n" || { run "$n" "colod status; ls -l $images; ip -brief link"; exit 1; }; done; }
primary() { ask a "status $1" "j['pairs'][0]['speaker']"; }
# count_cards N: both QEMUs have that many.
# shellcheck disable=SC2016 # expanded on the host
count_cards() { for n in a b; do [[ $(on "$n" sh -c 'cat /proc/$(pgrep colod-web1)/cmdline' | grep -aoF ,id=nic | wc -l) == "$1" ]] || die "not $1 cards on $n"; done; }

step "two hosts"
site_up
boot_sector "$HOSTS_DIR/shared/vm.img"
mkdir "$HOSTS_DIR/shared/nas"
passes b 'colod set backup.to=/srv/shared/nas'

for way in protect create import; do
	for order in "a b" "b a"; do
		read -r first second <<<"$order"
		step "$way on $first"
		case $way in
		protect) passes "$first" 'colod protect /srv/shared/vm.img --name web1 --memory 64M --yes' ;;
		create) passes "$first" 'colod create web1 --image /srv/shared/vm.img --disk 8M --memory 64M --address 192.0.2.10/24' ;;
		import) passes "$first" 'colod import /srv/shared/vm.img --name web1 | sed s/1024M/64M/ | colod config add; colod reload; colod start web1 --create' ;;
		esac
		await web1
		passes "$second" 'colod set web1 grace=0s; colod set web1 agent=true --restart'
		await web1
		was=$(primary web1)
		passes "$first" 'colod migrate web1'
		await web1
		[[ $(primary web1) != "$was" ]] || die "the VM has not moved"
		rm -rf "$HOSTS_DIR"/shared/nas/*
		passes "$second" 'colod backup web1'
		says /srv/shared/nas/_requested/web1/
		if [[ $way == create ]]; then # this VM has a CD for cloud-init
			passes "$second" 'colod clone web1 web2'
			await web2 web1
			passes "$first" 'colod delete web2 --disks --yes'
		elif [[ $way == protect ]]; then
			passes "$first" 'colod restore drill /srv/shared/nas/_requested/web1 --yes'
			await drill web1
			passes "$second" 'colod show drill; colod status'
			says ' on colod-test'
			fails "$second" 'colod exec web1 -- uname -a' # this VM has no system
			says 'not started: the guest agent does not answer'
			passes "$second" 'colod clone web1 web2'
			await web2 web1
			passes "$first" 'colod delete web2 --disks --yes'
			passes "$second" 'colod delete drill --disks --yes; colod network add web1 --restart'
			await web1
			count_cards 2
			passes "$first" 'colod migrate web1; colod network remove web1 --card 1 --restart'
			await web1
			count_cards 1
		fi
		passes "$second" 'colod delete web1 --disks --yes'
		await_empty
	done
done

step "the name of a VM whose disks are kept"
passes a 'colod protect /srv/shared/vm.img --name web1 --memory 64M --yes; colod delete web1 --grace 0s --yes'
kept() { for n in a b; do on "$n" sha256sum $images/web1.qcow2; done; }
before=$(kept)
passes b 'colod create web1 --image /srv/shared/vm.img --memory 64M; colod migrate web1; colod delete web1 --disks --grace 0s --yes'
[[ $(kept) == "$before" ]] || die "the images of the deleted VM have changed"
for n in a b; do on "$n" rm $images/web1.qcow2; done
await_empty

step "a creation that is interrupted"
passes b 'colod set copy_rate=1M'
for moment in 'gets the description' 'colod runs the VM'; do
	interrupted a 'colod create web1 --image /srv/shared/vm.img --address 192.0.2.10/24 || true' "$moment"
	says interrupted
	await_empty
done
step "done"
