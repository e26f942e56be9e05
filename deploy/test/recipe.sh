#!/bin/bash
# Prints the commands of a recipe: the block of the manual that begins with ```sh NAME.
#
#   deploy/test/recipe.sh NAME
# This is a tool, not a test.
set -euo pipefail
cd "$(dirname "$0")/../.."
awk -v fence="\`\`\`sh ${1:?usage: recipe.sh NAME}" '/^```$/ { on = 0 } on { print; found = 1 } $0 == fence { on = 1 } END { exit !found }' \
	README.md docs/*.md docs/reference/*.md || { echo "recipe.sh: the manual has no recipe $1" >&2; exit 1; }
