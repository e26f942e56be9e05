#!/bin/bash
# Builds colod's Debian package from a finished binary.
#
#   deploy/deb/build.sh VERSION BINARY OUTDIR
#
# prints the package's path; with VERSION alone, the package's version. Equal inputs and SOURCE_DATE_EPOCH (default: the
# time of the last commit) give equal bytes. VERSION is a Debian version or
# what git describe says; a leading v is dropped.
set -euo pipefail
umask 022
# Installed packages have this epoch, so dpkg would take a version without it for a lower one.
epoch=1
export LC_ALL=C TZ=UTC

fail() { echo "build.sh: $*" >&2; exit 1; }
[[ $# == 1 || $# == 3 ]] || fail "usage: build.sh VERSION [BINARY OUTDIR]"
here=$(cd "$(dirname "$0")" && pwd)
top=$(cd "$here/../.." && pwd)
binary=${2:-} out=${3:-}

: "${SOURCE_DATE_EPOCH:=$(git -C "$top" log -1 --format=%ct)}"
export SOURCE_DATE_EPOCH

# 1.2.3-4-gabcdef-dirty -> 1.2.3+4.gabcdef.dirty: no dash, that would be a revision.
version=${1#v}
version=${version/-/+}
version=${version//-/.}
# A candidate is older than its release: 1.2.0-rc1 -> 1.2.0~rc1.
if [[ $version =~ ^([0-9][0-9.]*)[.+~]?(([aA]lpha|[bB]eta|[pP]re|rc|RC).*)$ ]]; then
	version="${BASH_REMATCH[1]%.}~${BASH_REMATCH[2]}"
fi
if [[ $1 =~ ^[0-9a-f]{7,40}(-dirty)?$ ]]; then # a commit without a tag before it: a later one is a newer version
	version="0~$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y%m%d.%H%M)+$version"
fi
[[ $version =~ ^[0-9] ]] || version="0~$version"
[[ $version =~ ^[0-9][A-Za-z0-9.+~]*$ ]] || fail "version $1: want letters, digits, dots, dashes"
[[ $# == 3 ]] || { echo "$epoch:$version"; exit; }
[[ -x $binary ]] || fail "binary $binary: not an executable file; make build makes one"
for tool in dpkg-deb:dpkg go:golang gzip:gzip md5sum:coreutils; do
	command -v "${tool%%:*}" >/dev/null || fail "${tool%%:*} is missing: install ${tool##*:}"
done
arch=$(dpkg --print-architecture)

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
chmod 755 "$root"
doc=$root/usr/share/doc/colod

install -D -m 755 "$binary" "$root/usr/bin/colod"
(cd "$top" && CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags '-s -w' -o "$root/usr/lib/colod/colod-capture" ./cmd/colod-capture)
install -D -m 644 "$top/deploy/systemd/colod.service" "$root/lib/systemd/system/colod.service"
install -D -m 644 "$top/deploy/systemd/colod-handover.service" "$root/lib/systemd/system/colod-handover.service"
install -m 644 "$top"/deploy/systemd/colod-{backup@,nightly}.{service,timer} "$top"/deploy/systemd/colod-cert-renew.{service,timer,path} \
	"$top"/deploy/systemd/colod-backup-wanted.{service,path} "$root/lib/systemd/system/"
install -D -m 644 "$top/deploy/systemd/colod.sysusers" "$root/usr/lib/sysusers.d/colod.conf"
install -D -m 644 "$top/deploy/systemd/colod.tmpfiles" "$root/usr/lib/tmpfiles.d/colod.conf"
install -D -m 644 "$top/deploy/systemd/colod.logrotate" "$root/etc/logrotate.d/colod"
install -D -m 644 "$top/deploy/udev/84-colod.rules" "$root/lib/udev/rules.d/84-colod.rules"
install -d "$root/lib/systemd/network"
install -m 644 "$top"/deploy/udev/00-colod.{link,network} "$root/lib/systemd/network/"
install -D -m 644 "$here/copyright" "$doc/copyright"
(cd "$top" && go run ./deploy/notices cmd/colod cmd/colod-capture) >"$doc/third-party-notices"
install -D -m 644 "$here/lintian-overrides" "$root/usr/share/lintian/overrides/colod"
install -d "$doc/examples"
"$binary" config example >"$doc/examples/colod.yaml"
install -m 644 "$top"/deploy/prometheus/*.yml "$top/deploy/grafana/colod.json" "$top/docs/reference/openapi.yaml" "$top/deploy/libvirt/domain.xml" "$doc/examples/"
# Pages link to these.
install -D -m 644 -t "$doc" "$top"/{README,CHANGELOG,CONTRIBUTING,SECURITY}.md
install -D -m 644 -t "$doc/bench" "$top"/bench/{README,REPORT}.md
install -D -m 644 -t "$doc/bench/plots" "$top/bench/plots/headline.svg"
install -D -m 644 -t "$doc/bench/figures" "$top"/bench/figures/{plot.svg,table.md}
for page in $(cd "$top/docs" && find . -name '*.md' -o -name '*.json' -o -name '*.yaml' -o -name '*.svg' -o -name '*.png'); do
	install -D -m 644 "$top/docs/$page" "$doc/docs/$page"
done
install -D -m 755 "$top/deploy/libvirt/hook" "$root/etc/libvirt/hooks/qemu.d/colod"
install -m 755 "$here/check-downgrade" "$root/usr/lib/colod/"
install -D -m 644 "$here/apt.conf" "$root/etc/apt/apt.conf.d/80colod"
install -D -m 755 "$top/deploy/ocf/colod" "$root/usr/lib/ocf/resource.d/colod/colod"

install -d "$root/usr/share/bash-completion/completions" "$root/usr/share/zsh/vendor-completions" \
	"$root/usr/share/fish/vendor_completions.d" "$root"/usr/share/man/man{1,5}
"$binary" completion bash >"$root/usr/share/bash-completion/completions/colod"
"$binary" completion zsh >"$root/usr/share/zsh/vendor-completions/_colod"
"$binary" completion fish >"$root/usr/share/fish/vendor_completions.d/colod.fish"
(cd "$top" && go run ./deploy/manpages -date "@$SOURCE_DATE_EPOCH" "$(realpath "$binary")" "$root/usr/share/man/man1")
mv "$root"/usr/share/man/man1/*.5 "$root/usr/share/man/man5"
gzip -9n "$root"/usr/share/man/man?/*

cat >"$root/changelog" <<END
colod ($epoch:$version) unstable; urgency=medium

  * Built from colod $1; the history is in its repository.

 -- colod maintainers <maintainers@colod.example>  $(date -u -R -d "@$SOURCE_DATE_EPOCH")
END
gzip -9nc "$root/changelog" >"$doc/changelog.gz"
rm "$root/changelog"
chmod 644 "$doc"/examples/* "$doc/changelog.gz"

install -d "$root/DEBIAN"
sed -e "s/@VERSION@/$epoch:$version/" -e "s/@ARCH@/$arch/" \
	-e "s/@SIZE@/$(du -k --apparent-size -s "$root" | cut -f1)/" "$here/control.in" >"$root/DEBIAN/control"
printf '%s\n' /etc/apt/apt.conf.d/80colod /etc/libvirt/hooks/qemu.d/colod /etc/logrotate.d/colod >"$root/DEBIAN/conffiles"
install -m 755 "$here/preinst" "$here/postinst" "$here/prerm" "$here/postrm" "$root/DEBIAN/"
(cd "$root" && find usr lib -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums)
find "$root" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +

mkdir -p "$out"
deb=$out/colod_${version}_$arch.deb
dpkg-deb --root-owner-group --uniform-compression -Zxz --build "$root" "$deb" >/dev/null
echo "$deb"
