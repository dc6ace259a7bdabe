#!/usr/bin/env bash
# Runs a linter, unless it has already passed with the same inputs: docs/contributing/testing.md#caches.
# The inputs are SETTINGS, the words of the command, and the content of each file that a word names.
# usage: cached.sh SETTINGS COMMAND...      SETTINGS: the linter's version, and whatever else changes its result
set -euo pipefail
cache=$(python3 -B "$(dirname "$0")/../support/cache.py" lint)
[ -n "$cache" ] || exec "${@:2}"

files=()
for word in "${@:2}"; do [ ! -f "$word" ] || files+=("$word"); done
hash_inputs() { { printf '%s\0' "$@"; sha256sum -- "${files[@]}" </dev/null; } | sha256sum | cut -d ' ' -f 1; }

key=$(hash_inputs "$@")
[ ! -e "$cache/$key" ] || exit 0
"${@:2}"
# A file may have been edited while the linter ran.
[ "$key" != "$(hash_inputs "$@")" ] || : >"$cache/$key"
