#!/bin/bash
# make test-short: runs go test -short as an ordinary user, as CONTRIBUTING.md promises that it works.
#
#   tools/short.sh [FLAG|PACKAGE]...
#
# If root calls it, root compiles the tests, so that the build cache of the other targets serves. Each
# test program then runs as the user nobody, in a network namespace of its own. The files of the
# checkout must be readable for everybody, but the directories above it need not be.
set -euo pipefail
unset COLOD_STRICT # an ordinary user's tests skip what needs root
nobody=65534

case ${1-} in
--mounted) # WORK ARGUMENT...: in a mount namespace, show the sources at paths that every user can reach
	work=$2
	mount --rbind . "$work/colod"
	mount --rbind "$(go env GOMODCACHE)" "$work/modules"
	cd "$work/colod"
	exec go test -short -vet=off -count=1 -timeout 30m -exec "$PWD/tools/short.sh --test $work" "${@:3}"
	;;
--test) # WORK PROGRAM ARGUMENT...: go test calls this for each package
	work=$2
	program=$(mktemp -d "$work/home/test.XXXXXX")/${3##*/}
	trap 'rm -rf "${program%/*}"' EXIT
	chmod 755 "${program%/*}"
	install -m 755 "$3" "$program"
	unshare --net sh -c 'ip link set lo up && exec "$@"' sh setpriv --reuid $nobody --regid $nobody --clear-groups \
		env -i HOME="$work/home" PATH="$PATH" GOMODCACHE="$work/modules" GOFLAGS="${GOFLAGS-}" CGO_ENABLED=0 "$program" "${@:4}"
	exit
	;;
esac

cd "$(dirname "$0")/.."
(($#)) || set -- ./...
((EUID == 0)) || exec go test -short -vet=off "$@"

work=$(mktemp -d)
# Only rmdir touches the mount points.
trap 'rm -rf "$work/home"; rmdir "$work"/{colod,modules,}' EXIT
mkdir -p "$work"/{colod,modules,home} "$(go env GOMODCACHE)"
printf '[safe]\n\tdirectory = *\n' >"$work/home/.gitconfig" # the checkout has another owner
chmod -R a+rX "$work"
chown $nobody "$work/home"
unshare --mount tools/short.sh --mounted "$work" "$@"
