#!/usr/bin/env bash
# Tests the Debian packages: runs lintian, checks the unit's hardening, and runs the steps of inside.sh in an empty root (root.sh).
# It also runs the Containerfile's steps in such a root, and the Compose file's containers from the result (container_test.py).
# usage: packages_test.sh SOURCE_DIR BUILD_DIR [--long] [--no-boot] [--like VARIANT]
#   --long     build the packages as they are shipped, with Debian's flags, and also test three nodes with etcd
#   --no-boot  behave as on a machine that cannot run systemd in the root
# test: seconds=400
set -euo pipefail
source=$(readlink -f "$1") build=$(readlink -f "$2")
shift 2
like=(--like release) long=0 boot=()
while [ $# -gt 0 ]; do
  case $1 in
  --long) like=() long=1 ;;
  --no-boot) boot=(--no-boot) ;;
  --like) like=(--like "$2") && shift ;;
  *) echo "unknown option $1" && exit 2 ;;
  esac
  shift
done
dir=$(mktemp -d "${TMPDIR:-/tmp}/dw-package.XXXXXX")
root() { "$source/tests/package/root.sh" "$1" "$dir/empty" "${@:2}"; }
trap 'root down; rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' INT TERM

fail() {
  echo "FAILED: $*"
  exit 1
}

install() {
  root install "$@" >"$dir/apt.log" 2>&1 || case $? in
  77) tail -n 3 "$dir/apt.log" && exit 0 ;;
  *) fail "apt-get install $*: $(tail -n 30 "$dir/apt.log")" ;;
  esac
}

play() {
  root run bash inside.sh "$1" || fail "$1"
  echo "ok: ${1//_/ }"
}

debs=$build/package-test
# lintian judges the maintainer's address, too, and who made the last commit is no matter of the packages.
DEBFULLNAME="Test build" DEBEMAIL=build@dabbawal.example "$source/dw" package --out "$debs" "${like[@]}" >/dev/null
lintian --allow-root --fail-on error,warning "$debs"/*.deb || fail "lintian"
echo "ok: lintian finds nothing"

mkdir "$dir/given"
cp "$debs"/{dabbawal,libdabbawal{,-server}{0,-dev}}_*.deb "$source/README.md" "$source/tests/package/inside.sh" \
  "$build/tests/libdwstuck.so" "$dir/given/"
dpkg-deb --raw-extract "$debs"/dabbawal_*.deb "$dir/next"
cp "$dir/next/lib/systemd/system/dabbawal@.service" "$dir/dabbawal@main.service"
systemd-analyze security --offline=true --threshold=19 "$dir/dabbawal@main.service" >"$dir/security" || fail "$(cat "$dir/security")"
echo "ok: $(tail -n 1 "$dir/security")"
sed -i 's/^Version: .*/&+next/' "$dir/next/DEBIAN/control"
dpkg-deb --root-owner-group -Znone --build "$dir/next" "$dir/given/next.deb" >/dev/null

DW_ROOT_CACHE=$(python3 -B "$source/tests/support/cache.py" empty-root)
export DW_ROOT_CACHE
root up "${boot[@]}" "$dir"/given/* || { [ $? = 77 ] && exit 0; } || fail "root.sh up"

# The image gets a root of its own, so that it has only what the Containerfile installs.
"$source/tests/package/root.sh" up "$dir/image" --no-boot || { [ $? = 77 ] && exit 0; } || fail "root.sh up"
/usr/bin/python3 -B "$source/tests/package/container_test.py" "$source" "$build" "--root=$dir/image/root" "--context=$debs" compose ||
  fail "the Containerfile"

install './dabbawal_*.deb' redis-tools
if [ -e "$dir/empty/pid" ]; then
  echo "systemd runs in the empty root"
  play the_readme_runs_a_primary_and_a_follower
  play main_works_as_it_is_installed
  play a_router_serves_under_its_unit
  play a_second_node_follows_by_one_line
  install ./next.deb
  cp "$dir/apt.log" "$dir/empty/root/root/upgrade.log"
  play an_upgrade_restarts_nothing_and_its_commands_hand_over
  play certificates_archives_and_a_restore_work_under_the_hardening
  play wrong_files_stop_the_unit_for_good
  play a_deadlock_ends_in_a_restart
  if [ $long = 1 ]; then
    install etcd-server
    play with_a_coordinator_any_node_may_start_first
  fi
else
  echo "skipped: no systemd in the empty root: the unit's command is run as its user instead"
  coproc python3 -B "$source/tests/support/hold_ports.py" 3
  read -r ports <&"${COPROC[0]}"
  echo "$ports" >"$dir/empty/root/root/ports"
  play the_command_of_the_unit_works
fi
play a_purge_keeps_the_data

install './libdabbawal0_*.deb' './libdabbawal-dev_*.deb' './libdabbawal-server0_*.deb' './libdabbawal-server-dev_*.deb' gcc libc6-dev pkg-config
play the_readme_embeds_the_packaged_library
if [ -e "$source/.git" ] && [ -d "$source/build/peers/cmake" ]; then
  git clone --quiet --bare --depth 1 "file://$source" "$dir/empty/root/root/dabbawal.git"
  cp -a "$source/build/peers/cmake" "$dir/empty/root/opt/cmake" # Debian 12's CMake and GCC are too old
  install clang-22 ninja-build git librocksdb-dev libssl-dev ccache
  kept=$(python3 -B "$source/tests/support/cache.py" packaged-ccache)
  [ -z "$kept" ] || flock "$kept" rsync -a "$kept/" "$dir/empty/root/root/ccache/"
  play the_readme_embeds_it_from_a_git_url_with_cmake
  [ -z "$kept" ] || flock "$kept" rsync -a --delete "$dir/empty/root/root/ccache/" "$kept/"
else
  echo "skipped: embedding from a git URL: it needs a git checkout, and the CMake that ./dw setup full installs"
fi
