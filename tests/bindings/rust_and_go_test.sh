#!/usr/bin/env bash
# Builds and runs the Rust and Go examples. A memory limit that is too small must be refused, which shows that the options near the end
# of dw_options reach the library.
# usage: rust_and_go_test.sh SOURCE_DIR BUILD_DIR
set -euo pipefail
source=$1
build=$2
dir=$(mktemp -d "${TMPDIR:-/tmp}/dw-rust-go.XXXXXX")
trap 'rm -rf "$dir"' EXIT
cd "$dir"
export PATH=/usr/bin:$PATH LD_LIBRARY_PATH=$build # Debian's compilers never download a toolchain

for compiler in rustc go; do
  command -v "$compiler" >/dev/null || { echo "$compiler is missing; run: ./dw setup full"; exit 1; }
done
rustc --edition 2021 -D warnings -L "$build" "$source/docs/examples/open_sized.rs" -o rust-app
CGO_ENABLED=1 CGO_CFLAGS="-I$source/engine/include" CGO_LDFLAGS="-L$build" GO111MODULE=off GOPROXY=off GOCACHE=$build/go-cache \
  go build -o go-app "$source/docs/examples/open_sized.go"

for app in rust-app go-app; do
  printed=$("./$app" "$app.data" 256)
  [ "$printed" = Mumbai ] || { echo "$app printed: $printed"; exit 1; }
  if printed=$("./$app" "$app.data" 1 2>&1) || [[ $printed != *DW_INVALID*memory* ]]; then
    echo "$app did not refuse a memory limit of 1 MiB: $printed"
    exit 1
  fi
done
