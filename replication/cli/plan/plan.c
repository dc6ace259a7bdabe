/* `dabbawal plan` takes sites from a file or from the status of a running primary, and prints the best placements. */
#include "replication/cli/plan/plan.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "replication/cli/cluster/member.h"
#include "replication/cli/connect_options.h"
#include "replication/server/config/config.h"
#include "replication/server/status/status_fields.h"
#include "replication/server/text/input.h"
#include "replication/util/text.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define FILE_BYTES (1u << 20)

static int read_file(struct plan *p, const char *path) {
  const int fd = strcmp(path, "-") == 0 ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC);
  struct input *in = NULL;
  struct buf text = {0};
  int rc = fd < 0 ? dw_fail_errno(errno, "cannot open %s", path) : input_open(fd, path, &in);
  for (bool end = false; rc == DW_OK && !end;) {
    const uint8_t *bytes;
    size_t n;
    rc = input_next(in, &bytes, &n, &end);
    if (rc == DW_OK && n) rc = buf_append(&text, bytes, n);
    if (text.len > FILE_BYTES) rc = dw_fail(DW_INVALID, "%s: the file has more than 1 MiB of text", path);
  }
  if (rc == DW_OK && (rc = plan_read_csv(p, (const char *)text.data, text.len))) dw_fail_prefix(rc, "%s", path);
  input_close(in);
  buf_free(&text);
  return rc;
}

/* Returns the site for a region, or -1 if the name is empty or the plan is full. */
static int site_of(struct plan *p, const char *region) {
  char name[PLAN_NAME_BYTES];
  text_clean(name, sizeof name, region);
  for (int i = 0; i < p->sites; i++)
    if (strcmp(p->site[i].name, name) == 0) return i;
  return *name ? plan_add_site(p, name) : -1;
}

/* A member's region in the membership record overrides the one that the node reports. */
static const char *region_of(const cJSON *status, const cJSON *node) {
  const cJSON *member = field_membership_entry(status, field_id(node, "node_id"));
  return field_text(*field_text(member, "region") ? member : node, "region");
}

static double round_trip_of(const cJSON *follower) {
  const double us = field_number(follower, "round_trip_us");
  return us < 0 ? PLAN_UNKNOWN : us / 1000;
}

/* Returns the shortest time within which `acks` voters answer, with one of them in another region. */
static double quorum_round_trip(struct plan *p, const cJSON *status) {
  const cJSON *followers = field_list(status, "followers"), *slowest, *f;
  double best = PLAN_UNKNOWN;
  cJSON_ArrayForEach(slowest, followers) {
    int voters = 0, remote = 0;
    cJSON_ArrayForEach(f, followers) {
      if (!field_true(f, "counts") || round_trip_of(f) > round_trip_of(slowest)) continue;
      voters++;
      remote += site_of(p, region_of(status, f)) > 0;
    }
    if (remote && voters >= field_number(status, "acks") && round_trip_of(slowest) < best)
      best = round_trip_of(slowest);
  }
  return best;
}

static int take_status(struct plan *p, const cJSON *status, bool measure_sync) {
  const cJSON *one, *sync = field_object(field_object(status, "latency"), "sync");
  if (site_of(p, region_of(status, status)) < 0)
    return dw_fail(DW_INVALID, "the primary has no region; set one with dabbawal member set NODE MEMBER region=NAME");
  cJSON_ArrayForEach(one, field_list(field_object(status, "membership"), "members"))
      site_of(p, field_text(one, "region"));
  cJSON_ArrayForEach(one, field_list(status, "followers")) {
    const int i = site_of(p, region_of(status, one));
    if (i > 0 && round_trip_of(one) < p->round_trip[0][i])
      p->round_trip[0][i] = p->round_trip[i][0] = round_trip_of(one);
  }
  if (measure_sync && field_number(sync, "count") >= 1 && field_number(sync, "sum_us") >= 0) {
    p->sync_ms = field_number(sync, "sum_us") / field_number(sync, "count") / 1000;
    p->sync_source = "measured";
  }
  p->measured = true;
  p->current_ms = quorum_round_trip(p, status) + p->sync_ms;
  return DW_OK;
}

static int measure(struct plan *p, const char *node, bool measure_sync) {
  struct member_session s = {.command = "plan", .node = node, .began_ms = monotonic_ms()};
  int rc = member_find_primary(&s);
  if (rc == DW_OK) rc = take_status(p, s.status, measure_sync);
  cJSON_Delete(s.status);
  return rc;
}

static struct {
  const char *from, *primary, *sync_time, *max_latency, *top;
  bool json;
} flag;

static int run(struct cli_call *c) {
  static struct plan p = {.sync_ms = 1, .sync_source = "default"};
  const char *sync = flag.sync_time, *limit = flag.max_latency;
  uint64_t count;
  double max_ms = PLAN_UNKNOWN;
  if (!c->count == !flag.from)
    return cli_fail("plan", EXIT_CONFIG, "give either a FILE or --from NODE; see dabbawal plan --help");
  if (!parse_number(flag.top, 1, PLAN_TOP_MAX, &count))
    return cli_fail("plan", EXIT_CONFIG, "--top: '%.50s' is not a number from 1 to %d", flag.top, PLAN_TOP_MAX);
  if ((sync && !plan_parse_ms(sync, &p.sync_ms)) || (limit && !plan_parse_ms(limit, &max_ms)))
    return cli_fail("plan", EXIT_CONFIG,
                    "--sync-time and --max-latency take a time below 1000ms, such as 0.4ms or 400us");
  if (sync) p.sync_source = "option";

  char *node = flag.from ? cli_node(flag.from) : NULL;
  const int rc = !flag.from ? read_file(&p, c->word[0]) : node ? measure(&p, node, !sync) : DW_INVALID;
  const int failure = node ? EXIT_RUNTIME : EXIT_CONFIG;
  free(node);
  if (rc) return cli_fail("plan", failure, "%s", dw_last_error());
  if (p.ignored[0]) cli_wrong("plan", "warning: unknown columns, such as '%s', are ignored", p.ignored);

  int site = flag.primary ? p.sites - 1 : -1;
  while (site >= 0 && strcasecmp(p.site[site].name, flag.primary) != 0) site--;
  if (flag.primary && (site < 0 || !p.site[site].data))
    return cli_fail("plan", EXIT_CONFIG, "--primary: '%.127s' is not a site that is permitted to hold data",
                    flag.primary);
  plan_rank(&p, site, max_ms, (int)count);
  (flag.json ? plan_print_json : plan_print_text)(stdout, &p);
  if (p.placements) return EXIT_OK;
  return cli_fail("plan", EXIT_RUNTIME,
                  "no placement: it needs two sites that may hold data, with a known round trip%s",
                  limit ? " that fits --max-latency" : "");
}

/* clang-format off */
cli_table cli_plan = {
  {"plan", NULL, "FILE|-\n--from NODE", 0, 1, run, CLI_DIALS, "rank placements of nodes and etcd votes across sites",
   "Ranks placements of nodes and etcd votes, each with its commit latency, what it survives, and the commands that "
   "create it. FILE is CSV with the columns from, to and rtt_ms, and optionally risk and permitted. A missing round "
   "trip is reported, not estimated. The command changes nothing. See docs/operations/planning.md.",
   FLAGS(OPTION("--from", "NODE", flag.from,
                "measure a running cluster instead; NODE is the --resp port or data directory of any node"),
         OPTION("--primary", "SITE", flag.primary, "only list placements with the primary in this site"),
         OPTION("--max-latency", "TIME", flag.max_latency, "only list placements that commit within this time"),
         OPTION("--sync-time", "TIME", flag.sync_time,
                "duration of one disk sync, such as 0.4ms; --from measures it by default [1ms]"),
         OPTION_OR("--top", "N", flag.top, "3", "number of placements to list, up to 100 [3]"),
         SWITCH("--json", flag.json, "print the plan as JSON"))},
  {0}};
