# shellcheck shell=bash
# `./dw test`: builds the tests, runs them with tests/runner/, and prints the summary. Sourced by dw, whose functions and variables it uses.
# shellcheck disable=SC2154,SC2034

# One line for each count, each phase and each test's times. Calls that share DW_RESULTS report their sum; .ci/run does that.
results=${DW_RESULTS:-$PWD/build/runs/results.$$}
list_only=0
built=() # the variants whose builds have succeeded

# Sets cpu to the CPU seconds of this shell's children that have ended.
read_cpu() {
  local fields
  read -ra fields </proc/$$/stat
  cpu=$(((fields[15] + fields[16]) / 100))
}

# timed NAME COMMAND...
timed() {
  local name=$1 began=$SECONDS rc=0 cpu cpu_before line
  shift
  say "$name"
  read_cpu
  cpu_before=$cpu
  "$@" || rc=$?
  read_cpu
  line=$(printf '%5d s, CPU %5d s  %s' $((SECONDS - began)) $((cpu - cpu_before)) "$name")
  say "$line"
  echo "phase $line" >>"$results"
  return $rc
}

# The full suite runs the unit, contract and fault tests under the sanitizers only.
build_for_full() {
  local units=ON
  [ "$1" != release ] || units=OFF
  cmd_build "$@"
}

# build FUNCTION VARIANT [TARGET...]: a build that fails counts as one failure.
build() {
  if [ $list_only = 1 ]; then
    "$1" "$2" build.ninja >/dev/null
  elif ! timed "build $2" "$@"; then
    echo "failed 1 build of $2" >>"$results"
    return 1
  fi
  built+=("$2")
}

runner() { python3 -B tests/runner/run.py "$@"; }

# run NAME OPTION...: runs the tests of the variants that were built.
run() {
  [ ${#built[@]} -gt 0 ] || return 0
  if [ $list_only = 1 ]; then
    runner --list "${@:2}" "${built[@]}"
  else
    timed "test: $1" runner --results "$results" "${@:2}" "${built[@]}" || echo "failed 1 the test runner" >>"$results"
  fi
}

note_missing_lua() {
  grep -q resp_script_test "build/$1/tests/CTestTestfile.cmake" || echo "skipped 1 $1/integration.resp_script_test: built without Lua" >>"$results"
}

run_quick() {
  build cmd_build "$1" || return 0
  note_missing_lua "$1"
  run "quick tier" --tier quick
}

# run_full all|rest
run_full() {
  local tier=$1
  if ! build build_for_full asan; then
    tier=all # the runner takes the quick tier from the first variant
  elif [ "$tier" = all ]; then
    note_missing_lua asan
  fi
  build build_for_full release || true
  build build_for_full tsan || true
  run "$1" --tier "$tier"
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

# Prints the targets that the tests NAMES need. Prints nothing, which means all targets, if it cannot tell.
targets_of() {
  local known name targets=()
  known=$(ninja -C "build/$1" -t targets all | sed -n 's/: phony$//p')
  for name in $2; do
    name=${name#*/}
    case $name in
    tidy | dw | subproject | readme) targets+=(build.ninja) && continue ;; # they only read sources
    fuzz.*) name=fuzz_${name#fuzz.} ;;
    sim.*) name=dw_sim ;;
    integration.*_test) name=${name#*.} && targets+=("${programs[@]}") ;;
    *_test | unit.mutants_*) name=${name#*.} ;;
    integration.* | instructions* | clients.* | operations.* | demo.*) name=dw_script_programs ;;
    *) return 0 ;;
    esac
    grep -qxF "$name" <<<"$known" || return 0
    targets+=("$name")
  done
  printf '%s\n' "${targets[@]}" ${DW_STALL_MS:+dwstalls}
}

# run_matching FILTER VARIANT...
run_matching() {
  local filter=$1 variant names targets
  shift
  for variant; do
    cmd_build "$variant" build.ninja >/dev/null # a new file may be a new test
    names=$(runner --list --match "$filter" "$variant")
    if [ -z "$names" ]; then
      say "no test of $variant matches '$filter'"
      continue
    fi
    mapfile -t targets < <(targets_of "$variant" "$names")
    build cmd_build "$variant" "${targets[@]}" || true
  done
  run "$filter" --match "$filter"
}

# Fails if a test failed, or if none ran.
summary() {
  sed -n 's/^time //p' "$results" | sort -rn | awk 'BEGIN {print "   CPU s  wall s  test"} {printf "%8s%8s  %s\n", $1, $2, $3}' >build/runs/times.txt
  awk '
    $1 == "time" { next }
    $1 == "phase" { print "  " substr($0, 7); next }
    $1 == "output" { named["failed"] = named["failed"] "    " substr($0, 8) "\n"; next }
    { count[$1] += $2 }
    $1 != "passed" { kind = $1; sub(/^[a-z]+ [0-9]+ /, ""); named[kind] = named[kind] kind ": " $0 "\n" }
    END {
      printf "%s%s", named["skipped"], named["failed"]
      printf "%d passed, %d failed%s\n", count["passed"], count["failed"], count["skipped"] ? ", " count["skipped"] " skipped" : ""
      exit count["failed"] || !(count["passed"] + count["skipped"])
    }' "$results"
}

run_tests() {
  local mode=quick filter=""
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
  full: | rest: | release:) need full; if [ $list_only = 0 ]; then setup_test_servers; fi ;;
  *) need test ;;
  esac
  mkdir -p build/runs
  : >>"$results"
  [ -n "${DW_RESULTS:-}" ] || trap 'rm -f "$results"' EXIT
  case $mode:$filter in
  quick:) run_quick asan ;;
  rest:) run_full rest ;;
  full:) run_full all ;;
  portable:) run_portable ;;
  release:*) run_matching "${filter:-.}" release ;;
  *) run_matching "$filter" release asan tsan ;;
  esac
  [ $list_only = 1 ] || summary
}
