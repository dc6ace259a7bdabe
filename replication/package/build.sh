#!/usr/bin/env bash
# ./dw package: the Debian packages of this checkout, into build/package/ (docs/operations/deploy/install.md).
#
# dpkg-buildpackage needs debian/ at the top of the source tree, so the sources and debian/ are copied to a staging directory. That
# directory is kept with its objects, so a second run compiles only what changed.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/../.."

usage() {
  cat <<'TEXT'
usage: ./dw package [--out DIR] [--version VERSION] [--like release|debug]

Builds dabbawal, the packages of libdabbawal and libdabbawal-server, and their debugging symbols.
  --out DIR          output directory; replaces the .deb files of an earlier run [build/package]
  --version VERSION  package version; the default, RELEASE+COMMITS.gHASH, increases with each commit
  --like VARIANT     for tests: compile like ./dw build VARIANT to reuse ccache's objects, without Debian's hardening flags
The maintainer is DEBFULLNAME <DEBEMAIL> or, if DEBEMAIL is unset, the author of the last commit.
TEXT
}

die() {
  printf 'dw: package: %s\n' "$*" >&2
  exit 1
}

out=build/package version="" like=""
while [ $# -gt 0 ]; do
  case $1:${2:+given} in
  --out:given) out=$2 ;;
  --version:given) version=$2 ;;
  --like:given) like=$2 ;;
  --help:* | -h:*) usage && exit 0 ;;
  *) usage >&2 && exit 2 ;;
  esac
  shift 2
done
case $like in "" | release | debug) ;; *) die "--like takes release or debug, not '$like'" ;; esac
for tool in dh rsync; do command -v $tool >/dev/null || die "$tool is missing: run ./dw setup package"; done

release=$(sed -nE 's/^project\(dabbawal VERSION ([0-9.]+).*/\1/p' CMakeLists.txt)
maintainer="" seconds=$(date +%s) commit=0
if [ -e .git ]; then
  maintainer=$(git log -1 --format='%an <%ae>')
  DW_COMMIT=$(git rev-parse --short=8 HEAD)
  export DW_COMMIT
  commit=$(git rev-list --count HEAD).g$DW_COMMIT
  if git diff --quiet HEAD; then seconds=$(git log -1 --format=%ct); else commit+=$(date -u +.%Y%m%d%H%M%S); fi
fi
[ -z "${DEBEMAIL:-}" ] || maintainer="${DEBFULLNAME:-dabbawal} <$DEBEMAIL>"
[ -n "$maintainer" ] || die "cannot determine the maintainer without git history: set DEBFULLNAME and DEBEMAIL"
version=${version:-$release+$commit}
dpkg --validate-version "$version" || die "'$version' is not a valid Debian package version"

mkdir -p "$out"
out=$(readlink -f "$out")
stage=$out/stage${like:+-$like}/dabbawal
mkdir -p "$stage"
exec 9>"$stage/../lock"
flock 9
# Compare by content and do not preserve times, so that files reverted by checking out an older commit are recompiled.
rsync -rlpc --delete --exclude=__pycache__ CMakeLists.txt LICENSE README.md docs engine replication wal "$stage/"
rm -rf "$stage/debian" "$stage"/../*.{deb,buildinfo,changes}
cp -R replication/package/debian "$stage/"
sed -i '/^Maintainer:/d' "$stage/debian/control"
sed -i '1r /dev/stdin' "$stage/debian/control" <<<"Maintainer: $maintainer"
cat >"$stage/debian/changelog" <<TEXT
dabbawal ($version) unstable; urgency=medium

  * Built from the sources of release $release; see the git history for changes.

 -- $maintainer  $(date -u -R -d "@$seconds")
TEXT

# debhelper uses its own HOME, where ccache would start with an empty cache.
if command -v ccache >/dev/null; then
  CCACHE_MAXSIZE=$(ccache --get-config max_size) CCACHE_DIR=$(ccache --get-config cache_dir)
  export CCACHE_MAXSIZE CCACHE_DIR
fi

log=${stage%/*}/log
echo "building $version; the log is $log"
if ! (cd "$stage" && DW_LIKE=$like dpkg-buildpackage --build=binary --no-pre-clean --no-sign) >"$log" 2>&1; then
  tail -n 40 "$log" >&2
  die "dpkg-buildpackage failed"
fi
rm -f "$out"/{dabbawal,libdabbawal{,-server}{0,-dev}}{,-dbgsym}_*.deb
mv "$stage"/../*.deb "$out/"
ls "$out"/*dabbawal*.deb
