# shellcheck shell=bash
# `./dw test`: builds, runs and counts the tests. Sourced by dw, whose functions and variables it uses.
# shellcheck disable=SC2154,SC2034
# shellcheck source=/dev/null
. tests/tiers.sh

# One line for each count and each timed phase. Calls that share DW_RESULTS report their sum; .ci/run does that.
results=${DW_RESULTS:-$PWD/build/runs/results.$$}
list_only=0

cpu_ticks() { awk '/^cpu / {print $2 + $3 + $4 + $7 + $8, $5 + $6}' /proc/stat; } # busy and idle

# timed NAME COMMAND...
timed() {
  local name=$1 began=$SECONDS rc=0 busy idle busy_now idle_now line
  shift
  say "$name"
  read -r busy idle < <(cpu_ticks)
  "$@" || rc=$?
  read -r busy_now idle_now < <(cpu_ticks)
  line=$(printf '%5d s  CPU %3d%% busy  %s' $((SECONDS - began)) $((100 * (busy_now - busy) / (busy_now - busy + idle_now - idle + 1))) "$name")
  say "$line"
  echo "phase $line" >>"$results"
  return $rc
}

# ---- work in the background -------------------------------------------------------------------

builder=""
declare -A background=() # process ids, by variant

# Ends the process group that has this id, and waits for it: ninja removes what it has half written.
end_group() {
  [ -n "$1" ] || return 0
  kill -- "-$1" 2>/dev/null || true
  wait "$1" 2>/dev/null || true
  while pgrep -g "$1" -r D,R,S >/dev/null 2>&1; do sleep 0.1; done
}

# Builds VARIANT... with the CPU time that running tests leave. It is silent and may be ended at any time: the same build follows in the
# foreground, finds most of its work done, and reports any error.
build_ahead() {
  [ $list_only = 0 ] || return 0
  set -m # its own process group
  (
    chrt --idle --pid 0 "$BASHPID" || renice -n 19 "$BASHPID" || true
    for variant; do build_for_full "$variant"; done
  ) </dev/null >/dev/null 2>&1 &
  builder=$!
  set +m
}

clean_up() {
  local pid
  for pid in "$builder" "${background[@]}"; do end_group "$pid"; done
  [ -n "${DW_RESULTS:-}" ] || rm -f "$results"
}

# ---- building and running ---------------------------------------------------------------------

# The full suite runs the unit, contract and fault tests under the sanitizers only.
build_for_full() {
  local units=ON
  [ "$1" != release ] || units=OFF
  cmd_build "$@"
}

# build FUNCTION VARIANT [TARGET...]: a build that fails counts as one failure.
build() {
  end_group "$builder"
  builder=""
  if [ $list_only = 1 ]; then
    "$1" "$2" build.ninja >/dev/null
    return
  fi
  timed "build $2" "$@" && return
  echo "failed 1 build of $2" >>"$results"
  return 1
}

tests_of() { ctest --test-dir "build/$1" -N "${@:2}" | sed -nE 's/^ *Test +#[0-9]+: //p'; }
quick_tests_of() { tests_of "$1" | while read -r name; do ! is_quick "$name" || echo "$name"; done; }
other_tests_of() { tests_of "$1" | while read -r name; do is_quick "$name" || echo "$name"; done; }

# run_ctest VARIANT PART NAMES. Each part has a directory of its own for ctest's logs, so that two parts can run at the same time.
run_ctest() {
  local variant=$1 names=$3 dir=build/runs/$1-$2 rc=0 prefix=() counts stacks=2
  local logs=$dir/Testing/Temporary jobs=$(($(nproc) * 3)) # tests mostly wait: for disks, leases and each other
  rm -rf "$dir"
  mkdir -p "$dir"
  echo "subdirs(\"$PWD/build/$variant\")" >"$dir/CTestTestfile.cmake"
  # The sanitizers of gcc 12 crash at random where the kernel randomizes addresses with more than 28 bits.
  if [[ $variant == ?san && $(cat /proc/sys/vm/mmap_rnd_bits 2>/dev/null) != 28 ]] && setarch -R true 2>/dev/null; then prefix=(setarch -R); fi
  # Recording the full stack of each allocation takes an eighth of the CPU time under ASan. Only `./dw test FILTER` does it.
  # Do not go below 2 frames: LeakSanitizer ignores a block whose caller is unknown.
  [ "$2" != matching ] || stacks=30
  ASAN_OPTIONS=detect_leaks=1:abort_on_error=0:malloc_context_size=$stacks UBSAN_OPTIONS=print_stacktrace=1 "${prefix[@]}" \
    ctest --test-dir "$dir" -j "$jobs" --output-on-failure --no-tests=error -R "^($(paste -sd'|' <<<"${names//./\\.}"))\$" || rc=$?
  mkdir -p "$logs"
  touch "$logs/LastTestsFailed.log" "$logs/LastTest.log"
  counts=$(awk -v variant="$variant" -f tests/count.awk "$logs/LastTestsFailed.log" "$logs/LastTest.log") || rc=1
  [ $rc = 0 ] || [[ $counts == *"failed "* ]] || counts+=$'\n'"failed 1 ctest in $variant"
  echo "$counts" >>"$results"
}

# run VARIANT PART NAMES
run() {
  if [ $list_only = 1 ]; then
    awk -v prefix="$1/" '{print prefix $0}' <<<"$3"
  else
    timed "test $1: $2" run_ctest "$@"
  fi
}

# ---- the tiers --------------------------------------------------------------------------------

# run_quick VARIANT [VARIANT TO BUILD MEANWHILE...]
run_quick() {
  local variant=$1 names
  shift
  build cmd_build "$variant" || return 0
  names=$(quick_tests_of "$variant")
  [[ $names == *resp_script_test* ]] || echo "skipped 1 $variant/integration.resp_script_test: built without Lua" >>"$results"
  [ $# = 0 ] || build_ahead "$@"
  run "$variant" quick "$names"
}

# start_background VARIANT NAMES: starts those of the tests that tiers.sh assigns to the background.
start_background() {
  local names
  names=$(grep -E "$background_tests" <<<"$2") || return 0
  if [ $list_only = 1 ]; then
    run "$1" background "$names"
    return
  fi
  set -m
  run "$1" background "$names" </dev/null >"build/runs/$1-background.log" 2>&1 &
  background[$1]=$!
  set +m
}

finish_background() {
  local variant
  for variant in "${!background[@]}"; do
    wait "${background[$variant]}" || echo "failed 1 the background tests of $variant" >>"$results"
    unset "background[$variant]"
    cat "build/runs/$variant-background.log"
  done
}

foreground() { grep -vE "$background_tests" <<<"$1"; }

# The release tests come last: they include enough compiling (mutants, packages) to keep the CPUs busy without the background tests.
run_rest() {
  local release="" asan
  if build build_for_full release; then
    release=$(tests_of release)
    start_background release "$release"
  fi
  if build build_for_full asan; then
    asan=$(other_tests_of asan)
    start_background asan "$asan"
    build_ahead tsan
    run asan rest "$(foreground "$asan")"
  fi
  if build build_for_full tsan; then run tsan all "$(tests_of tsan)"; fi
  [ -z "$release" ] || run release rest "$(foreground "$release")"
  [ $list_only = 1 ] || timed "wait for the background tests" finish_background
}

run_portable() {
  [ $list_only = 1 ] || timed "create build/conda" tests/portable/environment.sh "$PWD/build/conda" || die "test: cannot create the conda environment"
  run_quick portable
  [ $list_only = 0 ] && [ -x build/portable/dabbawal ] && build cmd_build release "${programs[@]}" || return 0
  if timed "exchange data between release and portable" python3 -B tests/portable/exchange_test.py . build/release build/portable; then
    echo "passed 1" >>"$results"
  else
    echo "failed 1 portable/exchange_test.py" >>"$results"
  fi
}

# Prints the targets that the tests NAMES need. Prints nothing, which means all targets, if one of the tests is a script.
targets_of() {
  local known name targets=()
  known=$(ninja -C "build/$1" -t targets all | sed -n 's/: phony$//p')
  for name in $2; do
    case $name in
    unit.tidy) targets+=(build.ninja) && continue ;; # it only reads sources
    fuzz.*) name=fuzz_${name#fuzz.} ;;
    sim.*) name=dw_sim ;;
    integration.*) name=${name#*.} && targets+=("${programs[@]}") ;;
    *) name=${name#*.} ;;
    esac
    grep -qxF "$name" <<<"$known" || return 0
    targets+=("$name")
  done
  printf '%s\n' "${targets[@]}"
}

# run_matching VARIANT FILTER
run_matching() {
  local names targets
  cmd_build "$1" build.ninja >/dev/null # a new file may be a new test
  names=$(tests_of "$1" -R "$2")
  if [ -z "$names" ]; then
    say "no test of $1 matches '$2'"
    return
  fi
  mapfile -t targets < <(targets_of "$1" "$names")
  if build cmd_build "$1" "${targets[@]}"; then run "$1" matching "$names"; fi
}

# Fails if a test failed, or if none ran.
summary() {
  awk '
    $1 == "phase" { print "  " substr($0, 7); next }
    { count[$1] += $2 }
    $1 != "passed" { kind = $1; sub(/^[a-z]+ [0-9]+ /, ""); named[kind] = named[kind] kind ": " $0 "\n" }
    END {
      printf "%s%s", named["skipped"], named["failed"]
      printf "%d passed, %d failed%s\n", count["passed"], count["failed"], count["skipped"] ? ", " count["skipped"] " skipped" : ""
      exit count["failed"] || !(count["passed"] + count["skipped"])
    }' "$results"
}

run_tests() {
  local mode=quick filter="" variant
  while [ $# -gt 0 ]; do
    case $1 in
    --full | --rest | --portable | --release | --quick)
      [ "$mode" = quick ] || die "test: give only one of --full, --rest, --portable and --release"
      mode=${1#--}
      [ "$1" != --quick ] || mode=release # its former name
      ;;
    --list) list_only=1 ;;
    -*) die "test: unknown option $1" ;;
    *) filter=$1 ;;
    esac
    shift
  done
  case $mode:$filter in
  rest:?* | portable:?*) die "test: --$mode does not take a filter" ;;
  full: | rest: | release:) need full; if [ $list_only = 0 ]; then setup_minio; fi ;;
  *) need test ;;
  esac
  mkdir -p build/runs
  : >>"$results"
  trap clean_up EXIT
  case $mode:$filter in
  quick:) if [ -n "${DW_BUILD_AHEAD:-}" ]; then run_quick asan release tsan; else run_quick asan; fi ;;
  rest:) run_rest ;;
  full:) run_quick asan release tsan; run_rest ;;
  portable:) run_portable ;;
  release:*) run_matching release "${filter:-.}" ;;
  *) for variant in release asan tsan; do run_matching "$variant" "$filter"; done ;;
  esac
  [ $list_only = 1 ] || summary
}
