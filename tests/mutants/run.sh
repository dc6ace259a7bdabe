#!/usr/bin/env bash
# Proves that the simulator can see: each patch in sim/ is a deliberate bug; a simulator built with it must find a
# violation within SEEDS seeds; it is looked for first where it was found the last time (seeds.txt). A patch that does not
# apply any more, does not compile, or is not caught fails the run.
#
# usage: run.sh BUILD_INFO [NAME...]     BUILD_INFO: written by CMake, says how the simulator was built
# Production files are copied, patched and compiled beside the build; only they are linked anew.
#
# A BUILD_INFO with PATCHES is of a test program and has its bugs in that folder: there a check must fail.
set -uo pipefail
sim=$(cd "$(dirname "$0")/sim" && pwd)
# shellcheck source=/dev/null
. "$1" # CC FLAGS OBJECTS LIBS SOURCE [PATCHES]
patches=${PATCHES:-$sim}
shift
seeds=${SEEDS:-5000}
work=$(mktemp -d "${TMPDIR:-/tmp}/dw-mutants.XXXXXX")
trap 'rm -rf "$work"' EXIT
bad=0 caught=0
# Mutants are compiled with paths relative to $work, so that ccache finds them again in the next run.
ln -s "$SOURCE" "$work/.source"
launcher=$(command -v ccache)

mutant() {
  local name=$1 patch=$patches/$1.patch dir=$work/$1 file obj objects=() out o known line rc
  mkdir -p "$dir"
  file=$(sed -n 's#^+++ b/##p' "$patch")
  if [ -z "$file" ] || [ "$(wc -l <<<"$file")" != 1 ]; then
    echo "mutant $name: one patched file expected, found: $file"
    return 1
  fi
  mkdir -p "$dir/$(dirname "$file")"
  cp "$SOURCE/$file" "$dir/$file"
  if ! out=$(patch -s -p1 -F1 -d "$dir" <"$patch" 2>&1); then
    echo "mutant $name: the patch does not apply to $file any more: $out"
    return 1
  fi
  # shellcheck disable=SC2086
  if ! out=$(cd "$work" && $launcher $CC $FLAGS -Wno-error -w -std=c17 -I.source -I.source/engine/include -c "$name/$file" -o "$name/mutant.o" 2>&1); then
    echo "mutant $name: does not compile: $out"
    return 1
  fi
  for o in $OBJECTS; do
    case $o in
    *"/$file.o") obj=$o ;;
    *) objects+=("$o") ;;
    esac
  done
  if [ -z "${obj:-}" ]; then
    echo "mutant $name: $file is no part of the program"
    return 1
  fi
  # shellcheck disable=SC2086
  if ! out=$($CC $FLAGS -Wl,--strip-debug "${objects[@]}" "$dir/mutant.o" -o "$dir/program" $LIBS 2>&1); then
    echo "mutant $name: does not link: $out"
    return 1
  fi
  line=""
  if [ "$patches" = "$sim" ]; then hunt; else try; fi
  rm -f "$dir/program"
  if [ -z "$line" ]; then
    echo "mutant $name: NOT CAUGHT$missed"
    return 1
  fi
  cut -c1-200 <<<"$line"
}

# Of `mutant`, as the next two: sets line to what was caught, or to nothing and `missed` to how it was looked for.
hunt() {
  known=$(sed -n "s/^$name //p" "$sim/seeds.txt")
  [ -z "$known" ] || search 60 --seed "$known"
  # The simulator has changed since. Each range of 10000000 seeds selects one kind of world.
  [ -n "$line" ] || search 300 --seed $((${known:-0} / 10000000 * 10000000 + 1)) --count "$seeds"
  missed=" within $seeds seeds$([ "$rc" != 124 ] || echo ", nor within the time for them")"
}

# A time limit is no failed check. Check logs each result as it arrives. sed exits at the first failure, and the program then gets
# SIGPIPE between two tests.
try() {
  line=$(CK_LOG_FILE_NAME=- TMPDIR=$dir timeout 300 "$dir/program" 2>&1 |
    sed -n -e "w $dir/out" -e "/:F:/{s/^[^:]*:[0-9]*:F:/mutant $name: caught by /p;q}")
  missed=": $(tail -n 1 "$dir/out")"
}

# A search that runs out of time has caught nothing. The limit is in seconds of the processor, which other tests share.
search() {
  local limit=$1
  shift
  rc=0
  (
    ulimit -S -c 0 -t "$limit"
    timeout $((limit * 5)) "$dir/program" "$@" --label "mutant $name: " || exit
  ) >"$dir/out" 2>&1 || rc=$?
  [ $rc != $((128 + $(kill -l XCPU))) ] || rc=124
  line=$(sed -n '/VIOLATION/{s/VIOLATION/caught at/p;q}' "$dir/out")
  if [ -z "$line" ] && [ $rc != 0 ] && [ $rc != 124 ]; then
    line="mutant $name: caught: the program died ($(grep -m1 -E 'ssert|ERROR' "$dir/out" || echo "status $rc"))"
  fi
}

[ $# -gt 0 ] || set -- $(cd "$patches" && ls ./*.patch | sed 's#^\./##; s#\.patch$##')
for name in "$@"; do
  if mutant "$name"; then caught=$((caught + 1)); else bad=$((bad + 1)); fi
done
echo "$caught mutants caught, $bad not"
[ $bad = 0 ] && [ $caught -gt 0 ]
