# Counts the results of one ctest run. Prints "passed N", "failed N TEST" and "skipped N TEST: REASON" lines for tests/run.sh.
# usage: awk -v variant=NAME -f count.awk LastTestsFailed.log LastTest.log
#
# A Check program counts once for each of its cases; any other test counts once. A test announces a case that it cannot run with a
# line that starts with "skipped: " or with "NO " and capitals. Such a case counts as skipped instead of passed.
FILENAME ~ /LastTestsFailed/ { sub(/^[0-9]+:/, ""); failed[$0] = 1; next }
/^[0-9]+\/[0-9]+ Test: / { name = $3; names[name] = 1 }
/^[0-9]+%: Checks: [0-9]+, Failures: [0-9]+, Errors: [0-9]+/ { cases[name] += $3; bad[name] += $5 + $7 }
/^(lint: )?skipped[:,] / || /^(failover: )?NO [A-Z][A-Z]/ {
  sub(/^skipped: /, "")
  skips[name]++
  if (!index(why[name], $0)) why[name] = why[name] (why[name] == "" ? "" : "; ") $0
}
END {
  for (name in failed) names[name] = 1
  for (name in names) {
    if ((name in cases) && !cases[name] && !skips[name]++) why[name] = "it has no case for this build"
    total = cases[name] ? cases[name] : 1
    failures = bad[name] ? bad[name] : (name in failed)
    skipped = skips[name] + 0
    if (skipped > total - failures) skipped = total - failures
    if (failures) print "failed", failures, variant "/" name
    if (skipped) print "skipped", skipped, variant "/" name ": " why[name]
    passed += total - failures - skipped
  }
  print "passed", passed + 0
}
