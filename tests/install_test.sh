#!/usr/bin/env bash
# The README's embed example compiles and runs against an installed dabbawal: through pkg-config, shared and static.
# CMake's find_package: bindings/embedding_test.sh.   usage: install_test.sh SOURCE_DIR BUILD_DIR
# test: coverage
set -euo pipefail
source=$1
build=$2
dir=$(mktemp -d "${TMPDIR:-/tmp}/dw-install.XXXXXX")
trap 'rm -rf "$dir"' EXIT
cmake --install "$build" --prefix "$dir/prefix" >/dev/null
# The first C block of the README, with its path moved out of others' way.
awk '/^```c$/ {on=1; next} /^```$/ {on=0} on' "$source/README.md" |
  sed "s|/tmp/dabbawal-example|$dir/data|" >"$dir/example.c"
[ -s "$dir/example.c" ] || { echo "no C example in README.md"; exit 1; }
pc=$(dirname "$(find "$dir/prefix" -name dabbawal.pc)")
export PKG_CONFIG_PATH=$pc
libdir=$(pkg-config --variable=libdir dabbawal)

cd "$dir"
# shellcheck disable=SC2046
cc -std=c11 -Wall -Wextra -Werror example.c $(pkg-config --cflags --libs dabbawal) -Wl,-rpath,"$libdir" -o shared
./shared | grep -q '^Mumbai$'
rm -rf data
# shellcheck disable=SC2046
cc example.c $(pkg-config --cflags dabbawal) "$libdir/libdabbawal.a" $(pkg-config --static --libs-only-l dabbawal | sed 's/-ldabbawal//') -o static
./static | grep -q '^Mumbai$'
rm -rf data
# The guide's example for libdabbawal-server compiles, and that library can take the place of the other.
if [ -e "$build/dabbawal-server.pc" ]; then
  cp "$source/docs/examples/ports.c" .
  for program in ports example; do
    # shellcheck disable=SC2046
    cc -Wall -Wextra -Werror $program.c $(pkg-config --cflags --libs dabbawal-server) -Wl,-rpath,"$libdir" -o $program
  done
  ./example | grep -q '^Mumbai$'
  rm -rf data
  ./ports --data data --listen 127.0.0.1:0 --resp 127.0.0.1:0 </dev/null 2>/dev/null | grep -c '^dabbawal_applied_lsn' >/dev/null
  printf '%s\n' 'cmake_minimum_required(VERSION 3.20)' 'project(ports C)' 'find_package(dabbawal REQUIRED)' 'add_executable(ports ports.c)' \
    'target_link_libraries(ports PRIVATE dabbawal::server)' >CMakeLists.txt
  cmake -S . -B b -DCMAKE_PREFIX_PATH="$dir/prefix" >/dev/null
  cmake --build b >/dev/null
else
  echo "skipped: this build has no libdabbawal-server"
fi
cp "$source/docs/examples/failover.c" .
# shellcheck disable=SC2046
cc -Wall -Wextra -Werror failover.c $(pkg-config --cflags --libs dabbawal) -o failover
# A C++ program can include the headers too.
for header in "$source"/engine/include/*.h; do echo "#include <${header##*/}>"; done >header.cc
echo 'int main() { return dw_rc_name(DW_OK)[0] == 68 && !dw_fields_count(nullptr) && dw_member_list(nullptr, nullptr) == DW_INVALID ? 0 : 1; }' >>header.cc
# shellcheck disable=SC2046
c++ header.cc $(pkg-config --cflags --libs dabbawal) -Wl,-rpath,"$libdir" -o header
./header
# Generators of bindings get the header as the preprocessor leaves it, and know plain C alone.
cc -E -P -std=c99 "$(pkg-config --variable=includedir dabbawal)/dabbawal_members.h" >plain.h # includes dabbawal.h
grep -q 'int dw_put(' plain.h
if grep -E '__attribute__|__extension__|__inline|__asm__|_Static_assert|__restrict' plain.h; then
  echo "the header has more than plain C"
  exit 1
fi
if python3 -c 'import pycparser' 2>/dev/null; then
  python3 -c 'import sys; from pycparser import c_parser; c_parser.CParser().parse(sys.stdin.read())' <plain.h
else
  echo "skipped: parsing the header: pycparser is not installed"
fi
# Only dw_ names leave the shared library.
if nm -D --defined-only "$libdir/libdabbawal.so" | awk '{print $3}' | grep -v '^dw_'; then
  echo "names other than dw_* are exported"
  exit 1
fi
