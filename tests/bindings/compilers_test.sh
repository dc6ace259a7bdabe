#!/usr/bin/env bash
# Checks that dabbawal.hpp compiles without warnings with other compilers and standards. (cpp_test covers g++ with C++17.)
# usage: compilers_test.sh SOURCE_DIR
# test: computes
set -euo pipefail
program='#include <dabbawal.hpp>
template class dabbawal::result<dw_lsn>;
using namespace dabbawal;
void promote(engine &) {} // the names of a program do not clash with those of the features
void visit(engine &db) {
  db.write_async(batch().put("visits", "1"), [](result<dw_lsn>) {});
  promote(db);
  if (auto value = db.get("visits")) db.put("last", *value);
  for (auto [key, value] : db.prefix("user:")) db.put(value, key);
}'
for compiler in "g++ -std=c++20" "g++ -std=c++23" "clang++-22 -std=c++17" "clang++-22 -std=c++23"; do
  command -v "${compiler%% *}" >/dev/null || { echo "skipped: $compiler: it is not installed"; continue; }
  $compiler -Wall -Wextra -Wconversion -Wshadow -Wpedantic -Wold-style-cast -Werror "-I$1/engine/include" -fsyntax-only -xc++ - <<<"$program"
done
