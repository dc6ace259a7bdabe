/* One round each: what is done to the cluster, what must come of it, and how long that took. */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "tests/failover/failover.h"

typedef unsigned long long ull;

/* When the last such event was, Unix ms, and how long it says it took; 0: there is none. */
static uint64_t audit_time(int i, const char *event, uint64_t *took_ms) {
  char path[600], line[4096], want[60];
  uint64_t at = 0;
  snprintf(path, sizeof path, "%s/audit.log", node[i].data);
  snprintf(want, sizeof want, "\"event\":\"%s\"", event);
  FILE *f = fopen(path, "r");
  while (f && fgets(line, sizeof line, f)) {
    struct tm tm = {0};
    const char *t = strstr(line, "\"time\":\""), *d = strstr(line, "\"duration_ms\":");
    if (!strstr(line, want) || !t || !d || !strptime(t + 8, "%Y-%m-%dT%H:%M:%S", &tm)) continue;
    at = (uint64_t)timegm(&tm) * 1000 + strtoull(t + 8 + 20, NULL, 10);
    *took_ms = strtoull(d + 14, NULL, 10);
  }
  if (f) fclose(f);
  return at;
}

/* ---- the primary is hurt, somebody else takes over ---------------------------------------------- */

static void hurt_it(const char *kind, int i) {
  if (is_partition(kind)) {
    partition_set(kind, i, true);
  } else if (strcmp(kind, "stop") == 0) {
    node_away(i);
    process_pause(node[i].pid, true);
  } else if (strcmp(kind, "hang") == 0) {
    disk_hang(i, true);
  } else {
    node_kill9(i);
  }
}

static void heal(const char *kind, int i) {
  if (is_partition(kind)) {
    partition_set(kind, i, false);
  } else if (strcmp(kind, "stop") == 0) {
    process_pause(node[i].pid, false);
    node_away(-1);
  } else if (strcmp(kind, "hang") == 0) {
    disk_hang(i, false);
  } else {
    daemon_start(&node[i]);
    if (strcmp(kind, "slow") == 0) etcd_slow(false);
  }
}

/* The new primary has waited for the old one's lease, and the two have never acknowledged writes at the same time. A
 * stall of any process only widens these margins. */
static void check_lease(const char *kind, uint64_t cut, uint64_t leased_until_ms, uint64_t taken_at_ms) {
  const uint64_t last = load_last_asked_there_us(), elsewhere = load_first_elsewhere_us();
  ck_assert_msg(taken_at_ms >= leased_until_ms, "%s: the lease was taken %llu ms before it could expire", kind,
                (ull)(leased_until_ms - taken_at_ms));
  ck_assert_msg(last < cut + settings.lease_ms * 1000ull && last < elsewhere,
                "%s: the old primary acknowledged for %llu ms, the new one after %llu ms", kind,
                (ull)(last - cut) / 1000, (ull)(elsewhere - cut) / 1000);
}

static uint64_t failover(const char *kind, int number) {
  const int first_primary = await_cluster();
  load_await_writes();
  if (strcmp(kind, "slow") == 0) {
    etcd_slow(true);
    poll(NULL, 0, (int)settings.lease_ms * 2);
    ck_assert_msg(await_cluster() == first_primary, "slow: node %d has lost its lease", first_primary + 1);
  }
  const uint64_t settling_ms = wall_ms(); /* a stall can make a short lease expire even before the fault */
  const int old = await_cluster();
  const uint64_t asked_ms = wall_ms(), leased_until_ms = asked_ms + node_lease_left_ms(old);
  load_watch(old);
  uint64_t began = now_us(), wall = wall_ms(), took = 0;
  hurt_it(kind, old);
  uint64_t cut = now_us(); /* at the latest: that takes a moment, too */
  load_forget_first();
  AWAIT("a write that another node acknowledges", load_first_elsewhere_us());
  uint64_t first = (load_first_elsewhere_us() - began) / 1000, promoted_at_ms;
  int now = leader();
  AWAIT("the new primary", (now = leader()) >= 0 && now != old);
  /* The lines are on their way to the disk. */
  AWAIT("the audit line", (promoted_at_ms = audit_time(now, "promoted", &took)) >= settling_ms);
  const uint64_t taken_at_ms = audit_time(now, "lease-taken", &took);
  const long long promoted = (long long)(promoted_at_ms - wall), noticed = (long long)(taken_at_ms - took - wall);
  if (strcmp(kind, "kill") != 0 && strcmp(kind, "slow") != 0)
    check_lease(kind, cut, leased_until_ms > asked_ms ? leased_until_ms : 0, taken_at_ms);
  uint64_t healing = now_us();
  heal(kind, old);
  await_cluster();
  printf("%3d  %-7s node %d -> %d  noticed %5lld ms  promoted %5lld ms  first write %5llu ms  old one follows %5llu ms "
         "after it is back\n",
         number, kind, old + 1, now + 1, noticed, promoted, (ull)first, (ull)(now_us() - healing) / 1000);
  fflush(stdout);
  return first;
}

/* ---- planned ------------------------------------------------------------------------------------- */

static uint64_t switchover(int number) {
  char words[200];
  const int from = await_cluster();
  int to = (from + 1 + number / 2 % (NODES - 1)) % NODES; /* everybody gets everybody's place */
  const char *none = "127.0.0.1";
  snprintf(words, sizeof words, "switchover --timeout 30s %s:%d %s:%d", node[from].host ? node[from].host : none,
           node[from].resp_port, node[to].host ? node[to].host : none, node[to].resp_port);
  load_await_writes();
  load_watch(from);
  load_gap_begin();
  uint64_t began = now_us();
  int code = tool(words, false);
  uint64_t asked = now_us();
  ck_assert_msg(code == 0, "dabbawal %s: exit code %d, see %s/tool.log", words, code, dir);
  AWAIT("a write that the new primary acknowledges", load_first_elsewhere_us());
  ck_assert_msg(await_cluster() == to, "node %d is not the primary after its switchover", to + 1);
  ck_assert_msg(load_last_asked_there_us() < load_first_elsewhere_us(), "both acknowledged");
  uint64_t followed = now_us();
  load_await_writes();
  uint64_t gap = load_gap_us() / 1000;
  printf("%3d  switchover node %d -> %d  tool %4llu ms  writes paused %4llu ms  all follow after %4llu ms\n", number,
         from + 1, to + 1, (ull)(asked - began) / 1000, (ull)gap, (ull)(followed - began) / 1000);
  fflush(stdout);
  return gap ? gap : 1;
}

/* Does its present life's log say so? */
static bool handed_over(int i) {
  char line[1000];
  bool found = false;
  FILE *f = fopen(node[i].log, "r");
  if (f && fseek(f, node[i].log_from, SEEK_SET) == 0)
    while (!found && fgets(line, sizeof line, f)) found = strstr(line, "has taken over") != NULL;
  if (f) fclose(f);
  return found;
}

/* The primary is stopped in good order: it hands over first. */
static uint64_t retire(int number) {
  const int from = await_cluster();
  load_await_writes();
  load_watch(from);
  load_gap_begin();
  uint64_t began = now_us();
  int code = node_stop(from);
  uint64_t ended = now_us();
  ck_assert_msg(code == 0, "a primary that was told to stop ended with %d", code);
  AWAIT("a write that the new primary acknowledges", load_first_elsewhere_us());
  ck_assert_msg(handed_over(from), "node %d did not hand over", from + 1);
  int to = leader();
  AWAIT("the new primary", (to = leader()) >= 0 && to != from);
  uint64_t gap = load_gap_us() / 1000;
  daemon_start(&node[from]);
  await_cluster();
  printf("%3d  retire  node %d -> %d  stopped after %4llu ms  writes paused %4llu ms\n", number, from + 1, to + 1,
         (ull)(ended - began) / 1000, (ull)gap);
  fflush(stdout);
  return gap ? gap : 1;
}

/* ---- without a new primary ------------------------------------------------------------------------ */

static void lose_coordinator(int number) {
  int l = leader();
  AWAIT("a primary", (l = leader()) >= 0);
  char reply[300];
  etcd_hang(true);
  AWAIT("the primary to go on without etcd", node_state_is(l, "kept"));
  poll(NULL, 0, (int)settings.lease_ms + 1000); /* longer than any lease */
  load_await_writes();
  int fd = resp_connect_to(node[l].host, node[l].resp_port, 60000);
  ck_assert(resp_ask(fd, reply, sizeof reply, "DW.MODE ASYNC"));
  ck_assert(resp_ask(fd, reply, sizeof reply, "SET async 1"));
  ck_assert_msg(strncmp(reply, "-NOREPLICAS", 11) == 0 && strstr(reply, "coordinator (etcd) is unreachable"), "%s",
                reply);
  etcd_hang(false);
  AWAIT("the primary to lead again", node_state_is(l, "leading"));
  AWAIT("all writes to be taken again", resp_ask(fd, reply, sizeof reply, "SET async 1") && strcmp(reply, "+OK") == 0);
  close(fd);
  printf("%3d  lose    node %d went on while etcd hung, refused async writes, and leads on\n", number, l + 1);
}

static bool knows_of_pause(int i) {
  char reply[20000];
  return node_ask(i, reply, sizeof reply, "DW.STATUS") && strstr(reply, "\"paused\":true");
}

static void paused(int number) {
  ck_assert_int_eq(tool("pause", true), 0);
  for (int i = 0; i < NODES; i++) AWAIT("the pause to be seen", knows_of_pause(i));
  const int l = await_cluster();
  node_kill9(l);
  for (uint64_t until = now_us() + settings.lease_ms * 1600ull; now_us() < until; poll(NULL, 0, 100))
    ck_assert_msg(leader() < 0, "node %d took over while failover was paused", leader() + 1);
  ck_assert_int_eq(tool("resume", true), 0);
  AWAIT("a failover after the pause", leader() >= 0);
  daemon_start(&node[l]);
  await_cluster();
  printf("%3d  pause   node %d was not replaced while failover was paused\n", number, l + 1);
}

bool is_round(const char *kind) {
  static const char *const others[] = {"kill", "slow", "stop", "switchover", "retire", "lose", "pause"};
  if (strcmp(kind, "hang") == 0) return settings.hang != NULL;
  for (size_t i = 0; i < sizeof others / sizeof *others; i++)
    if (strcmp(kind, others[i]) == 0) return true;
  return is_partition(kind);
}

uint64_t play_round(const char *kind, int number) {
  if (is_partition(kind) && !settings.namespaces && strcmp(kind, "cut") != 0) {
    fprintf(stderr, "skipped: no network namespaces: round %d cuts off etcd alone, by a proxy, in place of %s\n",
            number, kind);
    kind = "cut";
  }
  if (strcmp(kind, "lose") == 0) return lose_coordinator(number), 0;
  if (strcmp(kind, "pause") == 0) return paused(number), 0;
  if (strcmp(kind, "switchover") == 0) return switchover(number);
  if (strcmp(kind, "retire") == 0) return retire(number);
  if (is_partition(kind) && !partition_fails_over(kind)) return partition_without_failover(kind, number), 0;
  return failover(kind, number);
}
