#!/bin/bash
# Runs ESLint on the repository, for make lint. It needs Node.js 26. The modules go into the user's
# cache, because Go's tools would find packages in a node_modules of the checkout.
set -euo pipefail
cd "$(dirname "$0")/../.."
command -v npm >/dev/null || { echo "ESLint needs Node.js 26: see docs/dev/testing.md" >&2; exit 1; }
dir=${XDG_CACHE_HOME:-$HOME/.cache}/colod/eslint
mkdir -p "$dir"
cp tools/eslint/{package.json,package-lock.json,.npmrc,eslint.config.mjs} "$dir"
if ! cmp -s "$dir/package-lock.json" "$dir/installed"; then
	(cd "$dir" && npm ci)
	cp "$dir/package-lock.json" "$dir/installed"
fi
exec "$dir/node_modules/.bin/eslint" --config "$dir/eslint.config.mjs" --max-warnings 0 .
