#!/bin/bash
# Builds colod-witness, a static program and a Go module of its own. Equal sources give equal bytes.
#
#   deploy/witness.sh VERSION ARCH FILE
#
# ARCH is amd64 or arm64.
set -euo pipefail
[[ $# == 3 ]] || { echo "usage: witness.sh VERSION ARCH FILE" >&2; exit 1; }
mkdir -p "$(dirname "$3")"
file=$(realpath -m "$3")
cd "$(dirname "$0")/.."
# The program is passed on as one file, so the notices are inside it. The overlay leaves the checkout as it is.
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
go run ./deploy/notices -arch "$2" cmd/colod-witness >"$tmp/notices.txt"
printf '{"Replace": {"notices.txt": "%s"}}' "$tmp/notices.txt" >"$tmp/overlay.json"
cd cmd/colod-witness
CGO_ENABLED=0 GOOS=linux GOARCH=$2 go build -trimpath -buildvcs=false -overlay "$tmp/overlay.json" -ldflags "-s -w -X main.version=${1#v}" -o "$file" .
