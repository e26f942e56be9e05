#!/bin/bash
# Builds what a release consists of: package, tarball, the programs for witnesses, bills of materials and their checksums, signed with an
# SSH key.
#
#   deploy/release.sh VERSION BINARY OUTDIR KEY [RECEIPTS]
#
# KEY is a private key of ssh-keygen, or the public one of a key in the agent. docs/install.md says how users verify a release.
# RECEIPTS is the file in which make release lists the stamps of the tests that have passed.
set -euo pipefail
fail() { echo "release.sh: $*" >&2; exit 1; }
[[ $# == [45] ]] || fail "usage: release.sh VERSION BINARY OUTDIR KEY [RECEIPTS]"
here=$(cd "$(dirname "$0")" && pwd)
version=${1#v} binary=$2 out=$3 key=$4
[[ $version =~ ^[0-9]+\.[0-9]+\.[0-9]+(-rc[0-9]+)?$ ]] || fail "version $1: want a number such as 1.2.0 or 1.2.0-rc1"
[[ -r $key ]] || fail "key $key: cannot be read; ssh-keygen -t ed25519 makes one"
# Only a line that is a public key is taken from the file, because the result is published.
public=$(grep -m 1 -oE '^(ssh|ecdsa|sk)-\S+ AAAA\S+' "$key" || ssh-keygen -y -f "$key") ||
	fail "key $key: cannot be opened; check the passphrase, or name the public key of one that is in the agent"

mkdir -p "$out"
deb=$("$here/deb/build.sh" "$version" "$binary" "$out")
"$here/tarball/build.sh" "$version" "$binary" "$out" >/dev/null
out=$(realpath "$out") key=$(realpath -s "$key")
witness=colod-witness-$version
for arch in amd64 arm64; do
	"$here/witness.sh" "$version" "$arch" "$out/$witness-linux-$arch"
done
: "${SOURCE_DATE_EPOCH:=$(git -C "$here" log -1 --format=%ct)}"
(cd "$here/.." && go run ./deploy/sbom -name colod-witness -version "$version" -date "$SOURCE_DATE_EPOCH" "$out/$witness-linux-amd64") >"$out/$witness.cdx.json"
[[ $# == 4 ]] || cp "$5" "$out/colod-$version-receipts.json"
cd "$out"
[[ $# == 4 ]] || sha256sum "colod-$version-receipts.json" >>SHA256SUMS
sha256sum "${deb##*/}" "$witness"-linux-* "$witness.cdx.json" >>SHA256SUMS
rm -f SHA256SUMS.sig # ssh-keygen would ask
ssh-keygen -q -Y sign -n colod-release -f "$key" SHA256SUMS
echo "colod $public" >release-key
ssh-keygen -q -Y verify -f release-key -I colod -n colod-release -s SHA256SUMS.sig <SHA256SUMS
ls -l "${deb##*/}" "colod-$version"* "$witness"* SHA256SUMS SHA256SUMS.sig release-key
