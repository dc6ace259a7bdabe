#!/usr/bin/env bash
# House rules as a test: which way includes point, the two copies of the result codes, no promises left in code.
# usage: tidy_test.sh SOURCE_DIR
# test: computes
set -uo pipefail
cd "$1" || exit 1
bad=0
complain() {
  echo "tidy: $*"
  bad=1
}

# A folder may include headers only from its own line of tests/folder_order.txt and from the lines above it.
hits=$(grep -rnE '^# *include "' engine wal replication --include='*.[ch]' --include='*.cc' | awk -F: '
  function folder(path) { sub(/\/?[^\/]*$/, "", path); return path == "" ? "engine/include" : path }
  NR == FNR { if (!/^#/) for (i = split($0, names, " "); i; i--) rank[names[i]] = FNR; next }
  { split($0, quoted, "\""); from = folder($1); to = folder(quoted[2]) }
  !(from in rank) || !(to in rank) || rank[to] > rank[from]' tests/folder_order.txt -)
[ -z "$hits" ] || complain "these includes break the order of tests/folder_order.txt:"$'\n'"$hits"
hits=$(grep -nE '^#include "(engine/|replication/server/resp/(conn|loop|server|exec/))' replication/server/resp/lua/*.[ch] 2>&1)
[ -z "$hits" ] || complain "the Lua interpreter may not include the engine or the server's state:"$'\n'"$hits"
hits=$(grep -nP '^#include "replication/server/resp/(?!data_commands/|collection_commands/collection_context\.h|protocol/|command\.h|exec/(command_context|handlers|overlay|scan_cursors)\.h)' replication/server/resp/{data_commands/*,command.h,exec/{command_context,handlers,overlay,scan_cursors}.h} 2>&1)
[ -z "$hits" ] || complain "data commands may use exec/command_context.h, but not the connection, the loop or the server:"$'\n'"$hits"
hits=$(grep -rlE '#include.*rocksdb/c\.h' engine wal replication | grep -v '^engine/store/rocksdb/')
[ -z "$hits" ] || complain "only engine/store/rocksdb/ may include rocksdb/c.h: $hits"
hits=$(find engine wal replication -type f -printf '%h\n' | sort | uniq -c | awk '$1 > 35')
[ -z "$hits" ] || complain "these folders have more than 35 files; split them by subject:"$'\n'"$hits"

# Features, and all layers above them, know neither the engine's layout nor its commit mutex.
mapfile -t features < <(sed -n '/^# Features/,/^# Replication/{/^#/!p}' tests/folder_order.txt | tr ' ' '\n')
[ ${#features[@]} -gt 0 ] || complain "tests/folder_order.txt lists no features"
mapfile -t inside < <(grep -rlF '#include "engine/core/internal.h"' engine --include='*.h')
hits=$(printf '#include "%s"\n' engine/core/internal.h "${inside[@]}" | grep -rnFf - "${features[@]}" engine/encryption replication)
[ -z "$hits" ] || complain "features use engine/core/access.h instead of the engine's layout:"$'\n'"$hits"

# Other engine folders may read these members of the engine, but only their owner assigns to them.
for owned in tenure:role quorum:role gate:commit writers:commit apply_busy:apply; do
  hits=$(grep -rnE "\be->${owned%:*}(\.[a-z_.]+)?( [-+|&]?= |\+\+|--)" engine | grep -v "^engine/${owned#*:}/")
  [ -z "$hits" ] || complain "only engine/${owned#*:}/ may change e->${owned%:*}:"$'\n'"$hits"
done

# The result codes stand twice, so that wal/ needs no header of engine/.
codes() { sed -n '/^#define DW_RC_DEFINED/,/^};/p' "$1" | grep -oE '^ +DW_[A-Z_]+'; }
[ "$(codes engine/include/dabbawal.h)" = "$(codes wal/base/status.h)" ] || complain "result codes differ between engine/include/dabbawal.h and wal/base/status.h"
[ "$(codes engine/include/dabbawal.h | wc -l)" -ge 15 ] || complain "the result codes were not found"

# Pure files read no clock, start no thread, touch no file or socket.
pure=(
  engine/apply/{delay,far_behind}.c
  engine/clock/{commit_clock,primary_clock}.c
  engine/commit/{recent_acks,commit_gate,group_hold}.c
  engine/expiry/{expiry_map,eviction_policy}.c
  engine/format/format_upgrade_policy.c
  engine/maintenance/{disk_forecast,retention,scrub}.c
  replication/archive/log/{archiver,day_index,merging/merge_plan,object}.c
  replication/cli/drill/drill_check.c
  replication/cli/load/{load_command,load_resp,load_rewrite,load_value}.c
  replication/cli/load/records/*.c
  replication/cli/status/{doctor_checks,doctor_nodes,doctor_safe_to_stop,doctor_topics,top_screen}.c
  replication/election/*.c
  replication/failover/{machine,machine_act,machine_choose,machine_cluster_name,machine_node,machine_disk_full,keys,etcd_json}.c
  replication/health/*.c
  replication/membership/*.c
  replication/protocol/*.c
  replication/server/drill/drill_machine.c
  replication/server/process/watchdog.c
  replication/server/rdb/*.c
  replication/server/resp/{memory_budget,access/acl_check}.c
  replication/server/resp/protocol/{codec,glob,discard}.c
  replication/server/resp/pubsub/{channels,recovery}.c
  replication/server/status/{status_fields,field_table,findings/*}.c
  replication/server/users/{user_record,acl_rules,login_throttle}.c
  replication/stream/{,acks/}*.c
  replication/tls/{cert_binding,cert_name}.c
  replication/util/*.c
  wal/{format,format_payload,pack}.c
)
hits=$(grep -nE '\b(pthread_create|thread_start|clock_gettime|time\(|usleep|nanosleep|poll|socket|open|fopen|read|write|uv_[a-z_]+)\(' "${pure[@]}" 2>&1 | grep -vE '^\S+:[0-9]+: *(/?\*|//)')
[ -z "$hits" ] || complain "pure files do I/O:"$'\n'"$hits"

hits=$(grep -nE '\b(TODO|FIXME|XXX|not implemented)\b' -r engine wal replication bench tests --include='*.c' --include='*.h' --include='*.sh' | grep -v tidy_test.sh)
[ -z "$hits" ] || complain "promises left in the code:"$'\n'"$hits"
hits=$(grep -rnE '\babort\(' engine wal replication --include='*.c')
[ -z "$hits" ] || complain "abort():"$'\n'"$hits"

hits=$(grep -nE '\bpthread_create\(' -r engine wal replication --include='*.c' | grep -v '^wal/base/thread\.c:')
[ -z "$hits" ] || complain "threads are started by thread_start (wal/base/thread.h):"$'\n'"$hits"

# Public functions that wait or lock are no cancellation points (engine/core/cancel_guard.h).
hits=$(grep -hEA2 '^[a-z].*\bdw_[a-z_]+\(dw_(engine|iter) \*' -r engine replication/node --include='*.c' | grep -vE '^static|^--' |
  awk '/^[a-z]/ { if (name && !visit) print name; name = $0; visit = 0 } /^  CANCEL_GUARD;/ { visit = 1 } END { if (name && !visit) print name }')
[ -z "$hits" ] || complain "public functions without CANCEL_GUARD (engine/core/cancel_guard.h):"$'\n'"$hits"

# Each fuzz target begins with a corpus and a dictionary.
for target in $(printf '%s\n' fuzz/fuzz_*.c | sed 's/.*fuzz_//; s/\.c$//'); do
  [ -s "fuzz/dict/$target.dict" ] || complain "fuzz target $target has no dictionary"
  [ -n "$(find "fuzz/corpus/$target" -type f -print -quit 2>/dev/null)" ] || complain "fuzz target $target has no corpus"
done

# What users can type a fuzzer has to know, too.
options=$(sed -nE 's/^  (\{|(LIVE|FIXED)\([^"]*)"([a-z-]+)".*/\3/p' replication/server/config/config_table.c engine/settings/option_table.h)
commands=$(sed -nE 's/^ +(COMMAND|CONTAINER)\("([a-z.]+)",.*/\U\2/p' replication/server/resp/{,*/}*.c)
[[ $options && $commands ]] || complain "the options or the commands were not found"
while read -r name; do
  grep -qxF "\"$name\"" fuzz/dict/config.dict || complain "option $name is not in fuzz/dict/config.dict"
done <<<"$options"
while read -r name; do
  grep -qE "^\"${name//./\\.}\\b" fuzz/dict/commands.dict || complain "command $name is not in fuzz/dict/commands.dict"
done <<<"$commands"

# A mutant that has lost its place shows here in a second, not after all others have run.
while read -r mutant; do
  patch --dry-run -s -f -p1 -F1 <"$mutant" >/dev/null || complain "$mutant does not apply any more"
done < <(find tests -name '*.patch')

# One format, by .clang-format.
{ command -v clang-format >/dev/null && [ -e .git ]; } || echo "skipped: the format check needs clang-format and a git checkout"
if command -v clang-format >/dev/null && [ -e .git ] && ! out=$(./dw fmt --check 2>&1); then
  complain "not formatted (./dw fmt):"$'\n'"$(grep -m5 'error:' <<<"$out")"
fi

prose() { awk '/^ *```/ {code = !code; next} !code' "$1"; }
anchors() { prose "$1" | sed -nE 's/^#+ +//p' | tr '[:upper:]' '[:lower:]' | sed -E 's/[^a-z0-9 _-]//g; s/ /-/g'; }

declare -A headings
has_heading() { # FILE ANCHOR
  [ -n "${headings[$1]:-}" ] || headings[$1]=" $(anchors "$1" | paste -sd' ') "
  [[ ${headings[$1]} == *" $2 "* ]]
}

# Pages and headings that messages, comments and alerts cite exist.
while read -r cited; do
  if [ ! -f "${cited%%#*}" ]; then
    complain "$cited is cited, but the page does not exist"
  elif [[ $cited == *#* ]] && ! has_heading "${cited%%#*}" "${cited#*#}"; then
    complain "$cited is cited, but the page has no such heading"
  fi
done < <(grep -IohE '\b(docs|engine|wal|replication|tests|fuzz)/[A-Za-z0-9/_-]+\.md(#[a-z0-9_-]+)?' -r ./*.md dw docs engine wal replication bench tests | sort -u)

# Source files and folders that the manual cites exist.
while read -r cited; do
  [ -e "$cited" ] || complain "the manual cites $cited, which does not exist"
done < <(grep -ohE '`(wal|engine|replication|tests|fuzz)/[a-z0-9_/]*(/|\.(c|h|sh|py|txt))`' -r ./*.md docs --include='*.md' | tr -d '`' | sort -u)

# The index lists every page.
while read -r page; do
  grep -qF "]($page)" docs/README.md || complain "docs/README.md does not link to $page"
done < <(find docs -name '*.md' ! -path docs/README.md -printf '%P\n')

# Relative links in documents lead to a file, and to a heading there.
for doc in ./*.md $(find docs engine wal replication bench tests fuzz -name '*.md' ! -path '*/node_modules/*' ! -path bench/report.md); do
  while read -r link; do
    file=$doc
    [ -z "${link%%#*}" ] || file=${doc%/*}/${link%%#*}
    if [ ! -e "$file" ]; then
      complain "$doc links to $link, which is not there"
    elif [[ $link == *#* ]] && ! has_heading "$file" "${link#*#}"; then
      complain "$doc links to $link, but no heading there is called so"
    fi
  done < <(prose "$doc" | grep -oE '\]\([^) ]+\)' | sed -E 's/^..//; s/.$//' | grep -vE '^[a-z]+:')
done
exit $bad
