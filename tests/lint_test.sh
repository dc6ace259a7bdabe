#!/usr/bin/env bash
# Runs clang-tidy (.clang-tidy), shellcheck, ruff and mypy. The files of the first release, listed in lint/first_release.txt, are exempt.
# usage: lint_test.sh SOURCE_DIR BUILD_DIR      BUILD_DIR: has compile_commands.json
# test: computes seconds=600
set -uo pipefail
cd "$1" || exit 1
build=$2
ruff=@astral-sh/ruff-wasm-nodejs@0.17.4
if [ ! -e .git ]; then
  echo "lint: skipped, this copy is not a git checkout"
  exit 0
fi
fresh() { # PATTERN...: the files that match, except those of the first release
  git ls-files --cached --others --exclude-standard -- "$@" | sort -u | grep -vxFf tests/lint/first_release.txt |
    while read -r file; do [ ! -f "$file" ] || printf '%s\n' "$file"; done
}
bad=0

mapfile -t c < <(fresh '*.c')
python3 -B tests/lint/clang_tidy.py "$build" "${c[@]}" || bad=1

mapfile -t sh < <({ fresh '*.sh'; fresh tests fuzz bench | xargs -r grep -lE '^#!.*\b(ba)?sh\b'; } | sort -u)
[ ${#sh[@]} = 0 ] || tests/lint/cached.sh "$(shellcheck --version) ${SHELLCHECK_OPTS-}" shellcheck --norc "${sh[@]}" || bad=1

mapfile -t py < <(fresh '*.py')
if [ ${#py[@]} -gt 0 ]; then
  export NODE_PATH=$build/lint/node_modules
  [ -d "$NODE_PATH/${ruff%@*}" ] ||
    npm install --silent --no-audit --no-fund --prefix "$build/lint" "$ruff" || { echo "lint: npm can't install $ruff"; exit 1; }
  tests/lint/cached.sh "$(cat "$NODE_PATH/${ruff%@*}/package.json")" node tests/lint/ruff.cjs "${py[@]}" || bad=1
fi

# docs/examples/dabbawal.py only loads the package, and mypy refuses two modules with the same name.
mapfile -t typed < <(fresh '*.py' | grep -vE '^(tests/|docs/examples/dabbawal\.py$)')
if [ ${#typed[@]} -gt 0 ]; then # the benches import helpers of the tests, which have no annotations
  MYPYPATH=tests/support mypy --cache-dir="$build/lint/mypy" --follow-imports=silent --disallow-untyped-defs "${typed[@]}" || bad=1
fi
echo "lint: ${#sh[@]} scripts, ${#py[@]} Python files"
exit $bad
