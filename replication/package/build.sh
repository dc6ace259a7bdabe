#!/usr/bin/env bash
# ./dw package: the Debian packages of this checkout, into build/package/ (docs/operations/deploy/install.md).
#
# dpkg-buildpackage wants debian/ at the top of a source tree, so the sources are staged beside a copy of ours. The stage stays, with
# its objects: a second run compiles what has changed.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/../.."

usage() {
  cat <<'TEXT'
usage: ./dw package [--out DIR] [--version VERSION] [--like release|debug]

Builds dabbawal, libdabbawal0 and libdabbawal-dev, and their debugging symbols.
  --out DIR          where the .deb files go, in place of those of an earlier run [build/package]
  --version VERSION  in place of RELEASE+COMMITS.gHASH, which rises with each commit
  --like VARIANT     for tests: compiled as ./dw build VARIANT does, so that ccache has the objects, and without Debian's hardening flags
The maintainer is DEBFULLNAME <DEBEMAIL>, else the author of the last commit.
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
[ -n "$maintainer" ] || die "this copy has no history to name a maintainer: set DEBFULLNAME and DEBEMAIL"
version=${version:-$release+$commit}
dpkg --validate-version "$version" || die "'$version' is no version of a Debian package"

mkdir -p "$out"
out=$(readlink -f "$out")
stage=$out/stage${like:+-$like}/dabbawal
mkdir -p "$stage"
exec 9>"$stage/../lock"
flock 9
# By content, and with the time of the copy: what a checkout of an older commit brings back is compiled again.
rsync -rlpc --delete CMakeLists.txt LICENSE README.md docs engine replication wal "$stage/"
rm -rf "$stage/debian" "$stage"/../*.{deb,buildinfo,changes}
cp -R replication/package/debian "$stage/"
sed -i '/^Maintainer:/d' "$stage/debian/control"
sed -i '1r /dev/stdin' "$stage/debian/control" <<<"Maintainer: $maintainer"
cat >"$stage/debian/changelog" <<TEXT
dabbawal ($version) unstable; urgency=medium

  * Built from the sources of release $release; their history has the changes.

 -- $maintainer  $(date -u -R -d "@$seconds")
TEXT

# debhelper builds in a home of its own, where ccache would begin with nothing.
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
rm -f "$out"/{dabbawal,libdabbawal0,libdabbawal-dev}{,-dbgsym}_*.deb
mv "$stage"/../*.deb "$out/"
ls "$out"/*dabbawal*.deb
