#!/usr/bin/env bash
# Checks docs/guides/embedding.md: its commands install the library, and its programs compile without warnings and print the output shown.
# usage: embedding_test.sh SOURCE_DIR BUILD_DIR
set -euo pipefail
source=$1
build=$2
dir=$(mktemp -d "${TMPDIR:-/tmp}/dw-embedding.XXXXXX")
trap 'rm -rf "$dir"' EXIT
cd "$dir"

page=$source/docs/guides/embedding.md
examples=$source/docs/examples
coproc python3 -B "$source/tests/support/hold_ports.py" 2
read -r first second <&"${COPROC[0]}"
# snippets LANGUAGE [N]: prints all blocks of that language, or the Nth one, with another directory than /usr/local.
snippets() {
  awk -v fence="\`\`\`$1" -v n="${2:-0}" '$0 == fence {on = !n || ++seen == n; next} /^```/ {on = 0} on' "$page" |
    sed "s|/usr/local|$dir/prefix|g"
}
# prints FILE COMMAND...: the command prints the lines that FILE marks with ">".
prints() {
  sed -nE 's/^(#| \* )> //p' "$1" >wanted
  [ -s wanted ] || { echo "$1 shows no output"; exit 1; }
  shift
  timeout 120 "$@" >printed || { echo "$* failed"; exit 1; }
  diff wanted printed || { echo "$* does not print what the page says"; exit 1; }
}

# The commands, where ./dw has done its part already and nobody is root.
snippets c 1 >app.c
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
rm -r data
prints "$page" ./app

{
  printf 'cmake_minimum_required(VERSION 3.20)\nproject(app C)\nfind_package(dabbawal REQUIRED)\nadd_executable(app app.c)\n'
  snippets cmake
} >CMakeLists.txt
cmake -S . -B b -DCMAKE_PREFIX_PATH="$dir/prefix" >/dev/null
cmake --build b >/dev/null
rm -r data
prints "$page" b/app

read -ra flags < <(pkg-config --cflags --libs dabbawal)
sed "s|:7400|:$first|g; s|:7401|:$second|g" "$examples/tour.c" >tour.c
cc tour.c "${flags[@]}" -o tour
prints tour.c ./tour
c++ -std=c++17 -Wall -Wextra -Werror "$examples/tour.cpp" "${flags[@]}" -o cpp-app
prints "$examples/tour.cpp" ./cpp-app
