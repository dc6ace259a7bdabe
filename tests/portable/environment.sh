#!/usr/bin/env bash
# Creates the conda environment of `./dw test --portable`: conda-forge's current compiler, CMake, RocksDB, OpenSSL and other libraries.
# An environment that is complete is reused; remove its directory to get newer versions.
# usage: environment.sh DIR
set -euo pipefail
prefix=$1
[ ! -e "$prefix/lib/pkgconfig/libcjson.pc" ] || [ ! -e "$prefix/include/csv.h" ] || exit 0

conda=$(command -v micromamba || command -v mamba || command -v conda) || {
  echo "the portable build needs micromamba, mamba or conda on PATH" >&2
  exit 1
}
rm -rf "$prefix"
"$conda" create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge \
  'gcc>=16' 'gxx>=16' 'cmake>=4.4' ninja pkg-config rocksdb openssl zstd xxhash libuv libmicrohttpd libcurl expat zlib liblzma-devel liblzf libmd check

# conda-forge has neither libcsv nor cJSON. Copy the system's, so that no system directory gets onto the search paths.
cp /usr/include/csv.h "$prefix/include/"
cp -P "$(dirname "$(gcc -print-file-name=libcsv.so)")"/libcsv.so* "$prefix/lib/"
mkdir -p "$prefix/include/cjson"
cp "$(pkg-config --variable=includedir libcjson)/cjson/cJSON.h" "$prefix/include/cjson/"
cp -P "$(pkg-config --variable=libdir libcjson)"/libcjson.so* "$prefix/lib/"
printf 'Name: libcjson\nDescription: a copy of the system library\nVersion: %s\nLibs: -L%s/lib -lcjson\n' \
  "$(pkg-config --modversion libcjson)" "$prefix" >"$prefix/lib/pkgconfig/libcjson.pc"
