#!/usr/bin/env bash
# House rules as a test: which way includes point, the two copies of the result codes, no promises left in code.
# usage: tidy_test.sh SOURCE_DIR
set -uo pipefail
cd "$1" || exit 1
bad=0
complain() {
  echo "tidy: $*"
  bad=1
}

# Includes: folder -> what it may not use. The arrows: cli -> server -> failover -> node, archive -> replication -> engine -> engine/store -> wal.
check_includes() {
  local folder=$1 forbidden=$2 hits
  hits=$(grep -nE "^#include \"($forbidden)" "$folder"/*.[ch] 2>/dev/null)
  [ -z "$hits" ] || complain "$folder may not include that:"$'\n'"$hits"
}
check_includes wal/base "dabbawal|engine|replication|tests|wal/[a-z_]*\.h"
check_includes wal "dabbawal|engine|replication|tests"
check_includes engine/store "engine/([abd-z]|c[a-qs-z])[a-z_]*\.h|replication|tests" # the crew is everybody's
check_includes engine "replication|tests"
check_includes replication "replication/(archive|node|failover|server|cli)|tests"
check_includes replication/archive "replication/(failover|server|cli)|tests"
check_includes replication/node "replication/(failover|server|cli)|tests"
check_includes replication/failover "replication/(server|cli)|tests"
check_includes replication/server "replication/cli|tests"
check_includes replication/server/users "replication/cli|replication/server/resp/[^g]|tests" # but for glob.h
check_includes replication/server/resp "replication/cli|tests"
check_includes replication/server/resp/commands "replication/cli|tests"
check_includes replication/server/resp/lua "engine|replication/cli|replication/server/resp/(internal|edit)|tests"
check_includes replication/cli "replication/manual|tests"
check_includes replication/manual "tests"
hits=$(grep -rlE '#include.*rocksdb/c\.h' engine wal replication | grep -vE '^engine/store/(rocksdb(_[a-z]+)?.[ch]|(bulk|process).[ch])$')
[ -z "$hits" ] || complain "rocksdb/c.h belongs to rocksdb*.c, bulk.c and process.c of engine/store alone: $hits"

# The result codes stand twice, so that wal/ needs no header of engine/.
codes() { sed -n '/^#define DW_RC_DEFINED/,/^};/p' "$1" | grep -oE '^ +DW_[A-Z_]+'; }
[ "$(codes engine/include/dabbawal.h)" = "$(codes wal/base/status.h)" ] || complain "result codes differ between engine/include/dabbawal.h and wal/base/status.h"
[ "$(codes engine/include/dabbawal.h | wc -l)" -ge 15 ] || complain "the result codes were not found"

# Pure files read no clock, start no thread, touch no file or socket.
pure=(engine/{acks_lately,block_clock,commit_gate,delay,disk_trend,due_map,far_behind,group_hold,lid,primary_clock,retention,scrub,upgrade_judge}.c
  replication/*.c replication/failover/machine*.c replication/archive/{archiver,day_index,merge_plan,object}.c
  replication/failover/{keys,etcd_json}.c wal/{format,format_payload,pack}.c
  replication/server/resp/{budget,channels,codec,glob,permit,skip}.c replication/server/users/{record,rules,turns}.c replication/server/watchdog.c replication/cli/load_{rdb,resp}.c
  replication/server/{fields,findings,findings_node}.c replication/cli/{doctor_{judge,nodes,stop,topics},top_screen}.c)
hits=$(grep -nE '\b(pthread_create|thread_start|clock_gettime|time\(|usleep|nanosleep|poll|socket|open|fopen|read|write|uv_[a-z_]+)\(' "${pure[@]}" | grep -vE '^\S+:[0-9]+: *(/?\*|//)')
[ -z "$hits" ] || complain "pure files do I/O:"$'\n'"$hits"

hits=$(grep -nE '\b(TODO|FIXME|XXX|not implemented)\b' -r engine wal replication bench tests --include='*.c' --include='*.h' --include='*.sh' | grep -v tidy_test.sh)
[ -z "$hits" ] || complain "promises left in the code:"$'\n'"$hits"
hits=$(grep -rnE '\babort\(' engine wal replication --include='*.c')
[ -z "$hits" ] || complain "abort():"$'\n'"$hits"

hits=$(grep -nE '\bpthread_create\(' -r engine wal replication --include='*.c' | grep -v '^wal/base/thread\.c:')
[ -z "$hits" ] || complain "threads are started by thread_start (wal/base/thread.h):"$'\n'"$hits"

# Public functions that wait or lock are no cancellation points (engine/visit.h).
hits=$(grep -hEA2 '^[a-z].*\bdw_[a-z_]+\(dw_(engine|iter) \*' engine/*.c replication/node/*.c | grep -vE '^static|^--' |
  awk '/^[a-z]/ { if (name && !visit) print name; name = $0; visit = 0 } /^  VISIT;/ { visit = 1 } END { if (name && !visit) print name }')
[ -z "$hits" ] || complain "public functions without VISIT (engine/visit.h):"$'\n'"$hits"

# Each fuzz target begins with a corpus and a dictionary.
for target in $(printf '%s\n' fuzz/fuzz_*.c | sed 's/.*fuzz_//; s/\.c$//'); do
  [ -s "fuzz/dict/$target.dict" ] || complain "fuzz target $target has no dictionary"
  [ -n "$(find "fuzz/corpus/$target" -type f -print -quit 2>/dev/null)" ] || complain "fuzz target $target has no corpus"
done

# What users can type a fuzzer has to know, too.
while read -r name; do
  grep -qxF "\"$name\"" fuzz/dict/config.dict || complain "option $name is not in fuzz/dict/config.dict"
done < <(sed -nE 's/^  \{"([a-z-]+)".*/\1/p' replication/server/config_table.c)
while read -r name; do
  grep -qE "^\"${name//./\\.}\\b" fuzz/dict/commands.dict || complain "command $name is not in fuzz/dict/commands.dict"
done < <(sed -nE 's/^ +(COMMAND|CONTAINER)\("([a-z.]+)",.*/\U\2/p' replication/server/resp/*.c replication/server/resp/commands/*.c)

# A mutant that has lost its place shows here in a second, not after all others have run.
while read -r mutant; do
  patch --dry-run -s -f -p1 -F1 <"$mutant" >/dev/null || complain "$mutant does not apply any more"
done < <(find tests -name '*.patch')

# One format, by .clang-format.
if command -v clang-format >/dev/null && [ -e .git ] && ! out=$(./dw fmt --check 2>&1); then
  complain "not formatted (./dw fmt):"$'\n'"$(grep -m5 'error:' <<<"$out")"
fi

# Documents that the code refers to exist.
# shellcheck disable=SC2013
for doc in $(grep -ohE 'docs/[A-Za-z0-9/-]+\.md' -r README.md docs engine wal replication | sort -u); do
  [ -f "$doc" ] || complain "$doc is mentioned, but is not there"
done

# Relative links in documents lead to a file, and to a heading there.
prose() { awk '/^ *```/ {code = !code; next} !code' "$1"; }
anchors() { prose "$1" | sed -nE 's/^#+ +//p' | tr '[:upper:]' '[:lower:]' | sed -E 's/[^a-z0-9 _-]//g; s/ /-/g'; }
for doc in README.md bench/README.md $(find docs -name '*.md'); do
  while read -r link; do
    file=$doc
    [ -z "${link%%#*}" ] || file=$(dirname "$doc")/${link%%#*}
    if [ ! -e "$file" ]; then
      complain "$doc links to $link, which is not there"
    elif [[ $link == *#* ]] && ! grep -qxF -e "${link#*#}" <(anchors "$file"); then
      complain "$doc links to $link, but no heading there is called so"
    fi
  done < <(prose "$doc" | grep -oE '\]\([^) ]+\)' | sed -E 's/^..//; s/.$//' | grep -vE '^[a-z]+:')
done
exit $bad
