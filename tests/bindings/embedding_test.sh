#!/usr/bin/env bash
# Checks docs/guides/embedding.md: its commands install the library, and its programs compile without warnings and print the output shown.
# usage: embedding_test.sh SOURCE_DIR BUILD_DIR
set -euo pipefail
source=$1
build=$2
dir=$(mktemp -d "${TMPDIR:-/tmp}/dw-embedding.XXXXXX")
trap 'rm -rf "$dir"' EXIT
cd "$dir"

# Two free ports for the page's, and another place than /usr/local.
coproc python3 -B "$source/tests/support/hold_ports.py" 2
read -r first second <&"${COPROC[0]}"
# snippets LANGUAGE: all of them, one after the other.
snippets() {
  awk -v fence="\`\`\`$1" '$0 == fence {on = 1; next} /^```/ {on = 0} on' "$source/docs/guides/embedding.md" |
    sed "s|:7400|:$first|g; s|:7401|:$second|g; s|/usr/local|$dir/prefix|g"
}
# output N: the Nth block without a language.
output() { awk -v n="$1" '/^```/ {if (on) on = 0; else if (!inside && $0 == "```" && ++seen == n) on = 1; inside = !inside; next} on' "$source/docs/guides/embedding.md"; }
# prints N COMMAND...: it prints the Nth output.
prints() {
  output "$1" >wanted
  [ -s wanted ] || { echo "the page has no output $1"; exit 1; }
  shift
  timeout 120 "$@" >printed || { echo "$* failed"; exit 1; }
  diff wanted printed || { echo "$* does not print what the page says"; exit 1; }
}

# The commands, where ./dw has done its part already and nobody is root.
snippets c >app.c
mkdir build
ln -s "$build" build/release
printf '#!/bin/sh\n' >dw
chmod +x dw
sudo() { "$@" >/dev/null; }
ldconfig() {
  libdir=$(dirname "$(find "$dir/prefix" -name libdabbawal.so)")
  export LD_LIBRARY_PATH=$libdir PKG_CONFIG_PATH=$libdir/pkgconfig
}
cc() { command cc -Wall -Wextra -Wconversion -Wshadow -Werror "$@"; }
eval "$(snippets sh)"
prints 1 ./app

{
  printf 'cmake_minimum_required(VERSION 3.20)\nproject(app C)\nfind_package(dabbawal REQUIRED)\nadd_executable(app app.c)\n'
  snippets cmake
} >CMakeLists.txt
cmake -S . -B b -DCMAKE_PREFIX_PATH="$dir/prefix" >/dev/null
cmake --build b >/dev/null
rm -r alone first second
prints 1 b/app

snippets cpp >app.cpp
read -ra flags < <(pkg-config --cflags --libs dabbawal)
c++ -std=c++17 -Wall -Wextra -Werror app.cpp "${flags[@]}" -o cpp-app
prints 2 ./cpp-app
