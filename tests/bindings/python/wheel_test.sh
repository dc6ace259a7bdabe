#!/usr/bin/env bash
# Builds a wheel from the source distribution and the library that is already built, installs it, and uses it outside the source tree.
# usage: wheel_test.sh SOURCE_DIR BUILD_DIR
set -euo pipefail
source=$(realpath "$1")
build=$(realpath "$2")
dir=$(mktemp -d "${TMPDIR:-/tmp}/dw-wheel.XXXXXX")
trap 'rm -rf "$dir"' EXIT
cd "$dir"
unset DABBAWAL_LIBRARY LD_LIBRARY_PATH
export PYTHONDONTWRITEBYTECODE=1 PIP_NO_INDEX=1 PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_ROOT_USER_ACTION=ignore
python=/usr/bin/python3

strip --strip-debug -o library.so "$build/libdabbawal-server.so"
PYTHONPATH=$source/replication/python "$python" -c 'import wheel_backend; wheel_backend.build_sdist(".")'
DABBAWAL_PREBUILT=$dir/library.so CFLAGS="-Wall -Wextra -Werror" "$python" -m pip wheel --quiet dabbawal-*.tar.gz

# The guide's first shell block installs the package. tests/manual/application_guides_test.py runs the other blocks.
mkdir unpacked
tar -xf dabbawal-*.tar.gz -C unpacked --strip-components=1
printf '#!/bin/sh\n' | tee unpacked/dw >unpacked/sudo # the system's packages are installed already
chmod +x unpacked/dw unpacked/sudo
commands=$(awk '$0 == "```sh" {on = 1; next} on && /^```/ {exit} on' "$source/docs/guides/python.md")
(cd unpacked && HOME=$dir PATH=$dir/unpacked:/usr/bin:$PATH DABBAWAL_PREBUILT=$dir/library.so bash -e -c "$commands")
rm -r library.so unpacked
venv/bin/python -c 'import dabbawal; dabbawal.Engine("from-venv").close()'

"$python" -m pip install --quiet --target installed dabbawal-*.whl
export PYTHONPATH=$dir/installed
[ -f installed/dabbawal/py.typed ]
[ -f installed/dabbawal/data.pyi ]

# The programs of the README and the guide run in order, and print what they say.
block() { awk -v fence="\`\`\`$1" '$0 == fence {on = 1; next} /^```/ {on = 0} on' "$source/README.md" "$source/docs/guides/python.md"; }
block python >guide.py
"$python" guide.py >printed
[ -s printed ] || { echo "the programs of the README and the guide printed nothing"; exit 1; }
sed -nE 's/^ *print\(.*\)  # (.*)/\1/p' guide.py | diff - printed

export DW_INSTALLED_PACKAGE=$dir/installed
"$python" "$source/tests/bindings/python/lifetime_test.py" "$source" "$build"
"$python" "$source/tests/bindings/python/api_test.py" "$source" "$build" Keys.test_an_engine_is_a_mapping Mistakes
"$python" "$source/tests/bindings/python/operations_test.py" "$source" "$build" ManyKeys
"$python" "$source/bench/python_bulk.py" --keys 100 --rounds 1
"$python" "$source/bench/python_get.py" --keys 100 --seconds 0.01 --rounds 1
