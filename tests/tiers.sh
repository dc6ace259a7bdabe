# shellcheck shell=bash
# Which test runs in which tier. Sourced by tests/run.sh; docs/contributing/testing.md describes the tiers.
#
# The quick tier is every test program written in C (unit, contract, faults, integration), the fuzz corpora and a few simulator runs.
# So a new C test is quick by default, and a new script is in the full suite by default. The exceptions follow.

# Too slow for the quick tier: these take longest under ASan, up to two minutes each on a busy machine.
slow_tests=(
  contract.engine_store_iter_test
  contract.engine_store_test
  faults.engine_calls_test
  faults.engine_replica_calls_test
  faults.replication_memory_test
  integration.replication_slow_test
  unit.resp_large_test
  unit.resp_limits_test
  unit.resp_server_test
)

# A C test whose source matches this needs root, or a server or tool that `./dw setup test` does not install.
needs_full_setup='etcd_proc\.h|netns\.h|own_mounts|swift_start|/usr/bin/python3|btrfs'

# Tests that only compute and have no time limit inside. They run at low priority alongside all other tests of
# `./dw test --rest`, which spend much of their time waiting.
# shellcheck disable=SC2034 # read by run.sh
background_tests='^(lint|subproject|sim\.seeds|sim\.replay|sim\.members|sim\.members_replay|sim\.regions|sim\.regions_replay)$'

is_quick() {
  local name=$1 source
  case $name in fuzz.* | sim.replay | sim.members_replay | sim.regions_replay) return 0 ;; esac
  source=$(find "tests/${name%%.*}" -name "${name#*.}.c" 2>/dev/null)
  [ -f "$source" ] && [[ " ${slow_tests[*]} " != *" $name "* ]] && ! grep -qE "$needs_full_setup" "$source"
}
