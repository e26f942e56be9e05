#!/bin/bash
# Prints PATH, completed for the demo and the tests. sudo drops Go's directory from it, and su lacks those of root.
set -u
top=$(dirname "$0")/..
wanted=$(sed -n 's/^go /go/p' "$top/go.mod")
home=$(getent passwd "${SUDO_USER:-$(stat -c %u "$top")}" | cut -d: -f6)

# The first Go that is new enough goes in front, because Debian's own older one may be in /usr/bin.
first=$(command -v go)
for go in "$first" /usr/local/go/bin/go /usr/lib/go-*/bin/go /snap/bin/go "$home"/{.local/go,go,sdk/go*}/bin/go; do
	version=$(GOTOOLCHAIN=local "$go" -C / env GOVERSION 2>/dev/null) || continue
	printf '%s\n' "$wanted" "$version" | sort -CV || continue
	[[ $go == "$first" ]] || PATH=${go%/*}:$PATH
	break
done
# tools/setup.sh fills the last one. internal/sys/toolpath has the same list.
for dir in /usr/local/sbin /usr/sbin /sbin /var/cache/colod-tools/bin; do
	[[ :$PATH: == *:$dir:* ]] || PATH+=:$dir
done
echo "$PATH"
