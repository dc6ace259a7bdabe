#!/usr/bin/env bash
# dabbawal as a part of other people's CMake projects, built as they build it: Release, where gcc at -O3 warns of more. Warnings are errors here.
#   add_subdirectory, make, gcc, Debian's hardening flags, the programs too
#   FetchContent from a local git URL, ninja, clang, lld, the programs too
#   by itself, make, gcc, without the packages that only the programs need: the library
# usage: subproject_test.sh SOURCE_DIR
# test: computes seconds=400
set -euo pipefail
source=$1
dir=$(mktemp -d "${TMPDIR:-/tmp}/dw-sub.XXXXXX")
trap 'rm -rf "$dir"' EXIT
export CMAKE_BUILD_PARALLEL_LEVEL=2
# ccache sees only paths inside $dir, at the same depth in the first and the last build. These two builds then share their objects,
# also with other checkouts.
ln -s "$source" "$dir/source"
! command -v ccache >/dev/null || export CMAKE_C_COMPILER_LAUNCHER=ccache CCACHE_BASEDIR=$dir CCACHE_NOHASHDIR=1

cat >"$dir/app.c" <<'C'
#include <dabbawal.h>
#include <stdlib.h>

/* Names that dabbawal's own code has, too. */
struct buf {
  char *bytes;
};
void buf_free(struct buf *b) {
  free(b->bytes);
  b->bytes = NULL;
}

int main(int argc, char **argv) {
  struct buf b = {malloc(8)};
  buf_free(&b);
  dw_engine *e;
  if (argc != 2 || dw_open(argv[1], NULL, &e)) return 1;
  int rc = dw_put(e, NULL, "city", 4, "Mumbai", 6, NULL);
  return dw_close(e) || rc;
}
C

# project NAME LINES...: a project that links both libraries, and whose settings must be what they were.
project() {
  mkdir "$dir/$1"
  cat >"$dir/$1/CMakeLists.txt" <<CMAKE
cmake_minimum_required(VERSION 4.4)
project($1 C)
$2
add_executable(shared ../app.c)
target_link_libraries(shared PRIVATE dabbawal::dabbawal)
add_executable(static ../app.c)
target_link_libraries(static PRIVATE dabbawal::dabbawal_static)
if(DEFINED CMAKE_C_STANDARD OR BUILD_TESTING OR TARGET dw_test_support OR TARGET bench_commit)
  message(FATAL_ERROR "dabbawal has changed the project that it is a part of")
endif()
CMAKE
}

run() {
  local program
  for program in shared static; do
    "$dir/$1/b/$program" "$dir/data-$1-$program" || { echo "$1: the $program program failed"; exit 1; }
  done
}

project sub "add_subdirectory($dir/source dabbawal)"
CC=gcc CFLAGS=$(dpkg-buildflags --get CFLAGS) CPPFLAGS=$(dpkg-buildflags --get CPPFLAGS) LDFLAGS=$(dpkg-buildflags --get LDFLAGS)
export CC CFLAGS="$CFLAGS $CPPFLAGS -g0" LDFLAGS # nothing here reads debug information
with_make=(-G "Unix Makefiles" -DCMAKE_RULE_MESSAGES=OFF) # each progress message would start cmake
cmake "${with_make[@]}" -S "$dir/sub" -B "$dir/sub/b" -DCMAKE_BUILD_TYPE=Release -DDW_WERROR=ON -DDW_PROGRAMS=ON >/dev/null
# The static library first and by itself: make then builds only what the library declares as its dependencies.
cmake --build "$dir/sub/b" --target dabbawal_static >"$dir/log"
cmake --build "$dir/sub/b" >"$dir/log"
run sub
"$dir/sub/b/dabbawal/dabbawal-primary" --help >/dev/null

# The same without Lua.
cmake -DDW_LUA=OFF "$dir/sub/b" >"$dir/log"
grep -q 'built without Lua scripting' "$dir/log"
cmake --build "$dir/sub/b" --target dabbawal-primary >"$dir/log" || { cat "$dir/log"; exit 1; }
python3 "$source/tests/clients/without_lua.py" "$source" "$dir/sub/b/dabbawal"

project fetch "include(FetchContent)
FetchContent_Declare(dabbawal GIT_REPOSITORY \"file://$source\" GIT_TAG HEAD GIT_SHALLOW ON)
FetchContent_MakeAvailable(dabbawal)"
# clang warns of the same at every level.
CC=clang-22 CXX=clang++-22 CFLAGS="" LDFLAGS=-fuse-ld=lld cmake -G Ninja -S "$dir/fetch" -B "$dir/fetch/b" -DCMAKE_BUILD_TYPE=Release -DCMAKE_C_FLAGS_RELEASE="-O0 -DNDEBUG" -DDW_WERROR=ON -DDW_PROGRAMS=ON >/dev/null
cmake --build "$dir/fetch/b" >"$dir/log" || { grep -A9 'error:' "$dir/log"; exit 1; }
run fetch

# A package config folder that lacks what only the programs need.
mkdir "$dir/pc"
IFS=: read -ra folders <<<"$(pkg-config --variable pc_path pkg-config)"
for folder in "${folders[@]}"; do
  for file in "$folder"/*.pc; do
    case $file in
    */libmicrohttpd.pc | */libcjson.pc | */libcurl.pc | */\*.pc) ;;
    *) ln -sf "$file" "$dir/pc/" ;;
    esac
  done
done
alone=$dir/alone/b/dabbawal
PKG_CONFIG_LIBDIR=$dir/pc cmake "${with_make[@]}" -S "$dir/source" -B "$alone" -DCMAKE_BUILD_TYPE=Release -DDW_WERROR=ON -DDW_TESTS=OFF -DDW_BENCHES=OFF \
  >/dev/null 2>"$dir/log"
grep -q 'The library is built alone' "$dir/log"
cmake --build "$alone" >"$dir/log"
[ -e "$alone/libdabbawal.so" ] && [ ! -e "$alone/dabbawal" ]
