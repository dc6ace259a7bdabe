/* `dabbawal doctor HOST:PORT...` queries the given nodes in parallel, then queries the other nodes that they know,
 * and prints the diagnosis (doctor_checks.h). It changes nothing.
 *
 * Without TLS, anyone can connect as a follower and advertise any address. The password is therefore sent only to
 * addresses from the command line, or over TLS after the certificate has been verified. An address that a node
 * reports is never treated as the path of a socket. */
#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include "replication/archive/backup/retention_policy.h"
#include "replication/cli/async_query.h"
#include "replication/cli/compliance/compliance.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/status/doctor_print.h"
#include "replication/server/config/config.h"
#include "replication/server/status/status_fields.h"
#include "wal/base/status.h"

#define TIMEOUT_MS 3000u
#define TIMEOUT_MAX_MS 600000u
#define MAX_KEY_AGE_MS (365 * 86400000ull)
#define ROUNDS 4u /* the given nodes, their primary, its followers, and their followers */

enum { EXIT_WARNING = 5, EXIT_CRITICAL = 6, EXIT_NOT_KNOWN = 7 };

/* The queries of one cluster. */
struct round_trip {
  struct round_trip *next;        /* those of another shard */
  struct dial_access named, told; /* for addresses from the command line, and from other nodes */
  unsigned timeout_ms;
  size_t count;
  struct async_query async_query[DOCTOR_NODES_MAX];
  struct asked asked[DOCTOR_NODES_MAX];
};

static void ask(struct round_trip *r, const char *address, const char *expected) {
  for (size_t i = 0; i < r->count; i++)
    if (strcmp(r->async_query[i].address, address) == 0) return;
  if (r->count == DOCTOR_NODES_MAX) return;
  r->asked[r->count].expected = expected;
  async_query_start(&r->async_query[r->count++], address, *expected ? &r->told : &r->named, r->timeout_ms, true);
}

static void await_all(struct round_trip *r) {
  for (;;) {
    struct pollfd fds[DOCTOR_NODES_MAX];
    int wait_ms = -1;
    for (size_t i = 0; i < r->count; i++) {
      async_query_pump(&r->async_query[i]);
      const int its_ms = async_query_wait_ms(&r->async_query[i]);
      fds[i] = (struct pollfd){.fd = r->async_query[i].fd, .events = POLLIN};
      if (its_ms >= 0 && (wait_ms < 0 || its_ms < wait_ms)) wait_ms = its_ms;
    }
    if (wait_ms < 0) return;
    (void)poll(fds, r->count, wait_ms);
  }
}

static void ask_if_new(struct round_trip *r, const char *id, const char *address) {
  if (!*id || !field_is_address(address)) return;
  for (size_t i = 0; i < r->count; i++)
    if (field_is(r->async_query[i].status, "node_id", id)) return;
  ask(r, address, id);
}

static void ask_those_known_to(struct round_trip *r, const cJSON *status) {
  const cJSON *one, *members = field_list(status, "members"), *coordinator = field_object(status, "coordinator");
  ask_if_new(r, field_id(status, "primary_node"), field_text(status, "primary_client"));
  ask_if_new(r, field_id(coordinator, "leader"), field_text(coordinator, "leader_client"));
  cJSON_ArrayForEach(one, members) ask_if_new(r, field_id(one, "node_id"), field_text(one, "client_address"));
}

static void ask_all(struct round_trip *r) {
  await_all(r);
  for (size_t round = 1, from = 0; round < ROUNDS && from < r->count; round++) {
    for (const size_t to = r->count; from < to; from++) ask_those_known_to(r, r->async_query[from].status);
    await_all(r);
  }
  for (size_t i = 0; i < r->count; i++) {
    const struct async_query *e = &r->async_query[i];
    const char *expected = r->asked[i].expected;
    const bool kept = *expected && r->named.password && !r->told.password && e->reason == REASON_LOGIN_REQUIRED;
    r->asked[i] = (struct asked){
        .address = e->address,
        .expected = expected,
        .status = e->status,
        .config = e->config,
        .error = kept
                     ? "the node requires a password, which was not sent because its address is not on the command line"
                     : e->error,
        .by_http = e->by_http,
        .password_withheld = kept,
        .sent_ms = e->sent_ms,
        .came_ms = e->came_ms};
  }
}

struct request {
  const char *restart, *remove, *keep, *timeout, *max_key_age;
  bool json, compliance;
  uint64_t max_key_age_ms;
};

static int exit_code(const struct diagnosis *d, const struct stop_question *q) {
  if (!d->answering) return EXIT_RUNTIME;
  if (q)
    return q->answer.safety == SAFETY_YES ? EXIT_OK : q->answer.safety == SAFETY_NO ? EXIT_CRITICAL : EXIT_NOT_KNOWN;
  return d->verdict.level == FINDING_CRITICAL  ? EXIT_CRITICAL
         : d->verdict.level == FINDING_WARNING ? EXIT_WARNING
                                               : EXIT_OK;
}

static int print_report(const struct diagnosis *d, const struct request *w) {
  const struct style style = style_of(stdout);
  const char *node = w->remove ? w->remove : w->restart;
  struct stop_question question, *q = node ? &question : NULL;
  if (q) {
    char *address = cli_node(node);
    doctor_answer(d, w->remove != NULL, node, address, q);
    free(address);
  }
  if (w->json) {
    char *json = doctor_json(d, q);
    if (!json) return cli_fail("doctor", EXIT_RUNTIME, "out of memory while formatting the report");
    puts(json);
    cJSON_free(json);
  } else if (q) {
    doctor_print_answer(stdout, &style, q);
  } else {
    doctor_print(stdout, &style, d);
  }
  return exit_code(d, q);
}

static int print_compliance(const struct diagnosis *d, const struct round_trip *r, const struct request *w,
                            const char *options) {
  const struct compliance_request request = {&r->named,         &r->told, options, r->timeout_ms,
                                             w->max_key_age_ms, w->keep,  w->json};
  enum finding_level level = FINDING_NOTE;
  bool complete = false;
  if (!compliance_run(d, &request, &level, &complete))
    return cli_fail("doctor", EXIT_RUNTIME, "out of memory while making the report");
  if (!d->answering) return EXIT_RUNTIME;
  if (level == FINDING_CRITICAL) return EXIT_CRITICAL;
  return !complete ? EXIT_NOT_KNOWN : level == FINDING_WARNING ? EXIT_WARNING : EXIT_OK;
}

/* Returns false if memory runs out. */
static bool examine_other_shards(struct round_trip *first, struct diagnosis *d, const char *options) {
  const cJSON *shard, *sharding = field_object((d->leader ? d->leader : d->node)->status, "sharding");
  struct round_trip *r = first;
  cJSON_ArrayForEach(shard, field_list(sharding, "shards")) {
    if (field_true(shard, "own") || field_true(shard, "removed")) continue;
    if (!(r = r->next = calloc(1, sizeof *r))) return false;
    r->named = first->named;
    r->told = first->told;
    r->timeout_ms = first->timeout_ms;
    ask_if_new(r, field_id(shard, "primary_node"), field_text(shard, "primary"));
    ask_all(r);
    struct diagnosis *other = doctor_diagnose(r->asked, r->count, options);
    if (!other) return false;
    diagnosis_add_shard(d, field_text(shard, "name"), other);
  }
  return true;
}

static int examine(char *const *addresses, size_t count, unsigned timeout_ms, const struct request *w) {
  struct dial_access access;
  char options[COMMAND_BYTES];
  if (cli_access_get(&access) != DW_OK) return cli_fail("doctor", EXIT_RUNTIME, "%s", dw_last_error());
  struct round_trip *r = calloc(1, sizeof *r);
  if (!r) return cli_fail("doctor", EXIT_RUNTIME, "out of memory; no node was queried");
  r->named = r->told = access;
  r->timeout_ms = timeout_ms;
  if (!access.tls || access.tls_optional) r->told.password = NULL;
  for (size_t i = 0; i < count; i++) ask(r, addresses[i], "");
  ask_all(r);
  status_query_options(options);
  struct diagnosis *d = doctor_diagnose(r->asked, r->count, options);
  const bool checks_health = !w->compliance && !w->restart && !w->remove;
  const bool is_complete = d && (!checks_health || examine_other_shards(r, d, options));
  const int code = !is_complete    ? cli_fail("doctor", EXIT_RUNTIME, "out of memory while evaluating the responses")
                   : w->compliance ? print_compliance(d, r, w, options)
                                   : print_report(d, w);
  diagnosis_free(d);
  for (struct round_trip *next; r; r = next) {
    next = r->next;
    for (size_t i = 0; i < r->count; i++) async_query_free(&r->async_query[i]);
    free(r);
  }
  return code;
}

static struct request flag;

static int run(struct cli_call *c) {
  char *addresses[DOCTOR_NODES_MAX / 2];
  struct request w = flag;
  struct retention_policy policy;
  uint64_t timeout_ms = TIMEOUT_MS;
  size_t parsed = 0;
  w.max_key_age_ms = MAX_KEY_AGE_MS;
  if (w.restart && w.remove) return cli_fail("doctor", EXIT_CONFIG, "--restart and --remove cannot be used together");
  if (w.compliance && (w.restart || w.remove))
    return cli_fail("doctor", EXIT_CONFIG, "--compliance cannot be used with --restart or --remove");
  if (w.max_key_age && (!w.compliance || !parse_duration_ms(w.max_key_age, &w.max_key_age_ms)))
    return cli_fail("doctor", EXIT_CONFIG, "--max-key-age needs --compliance, and a duration such as 90d");
  if (w.keep && (!w.compliance || retention_parse(w.keep, &policy)))
    return cli_fail("doctor", EXIT_CONFIG, "--keep needs --compliance, and a retention policy such as 7d,4w,12m");
  if (w.timeout && (!parse_duration_ms(w.timeout, &timeout_ms) || !timeout_ms || timeout_ms > TIMEOUT_MAX_MS))
    return cli_fail("doctor", EXIT_CONFIG, "--timeout: '%.50s' is not a duration from 1ms to 10m", w.timeout);
  cli_doubt("doctor", "--timeout", w.timeout, TIMEOUT_MS);
  while (parsed < c->count && (addresses[parsed] = cli_node(c->word[parsed]))) parsed++;
  const int code = parsed == c->count ? examine(addresses, c->count, (unsigned)timeout_ms, &w)
                                      : cli_fail("doctor", EXIT_CONFIG, "%s", dw_last_error());
  while (parsed) free(addresses[--parsed]);
  return code;
}

/* clang-format off */
cli_table cli_doctor = {
  {"doctor", NULL, "HOST:PORT...", 1, DOCTOR_NODES_MAX / 2, run, CLI_DIALS,
   "check the whole cluster and suggest what to do",
   "Queries the given nodes and all nodes that they know, also in other shards. Reports whether each node can safely be restarted or "
   "removed, which writes are in doubt, which resource will run out first, whether clocks, versions or settings "
   "differ, and what to do next. It changes nothing and needs only the monitor permission. Without TLS, the password "
   "is sent only to the addresses on the command line.\n"
   "The exit code is 0 if the cluster is healthy or the action is safe, 5 if there are warnings, 6 if a problem is "
   "critical or the action is unsafe, 7 if safety cannot be determined, and 1 if no node answers.",
   FLAGS(OPTION("--restart", "NODE", flag.restart,
                "only report whether this node (id or address) can safely be restarted now"),
         OPTION("--remove", "NODE", flag.remove,
                "only report whether this node (id or address) can safely be removed permanently"),
         SWITCH("--compliance", flag.compliance, "report on copies and their regions, encryption, TLS, users, the "
                "audit log, backups, drills and erasures instead; needs the admin permission, and exits with 7 if a "
                "node could not be checked"),
         OPTION("--max-key-age", "TIME", flag.max_key_age,
                "with --compliance: report a data or master key that is older than this [365d]"),
         OPTION("--keep", "7d,4w,12m,7y", flag.keep,
                "with --compliance: report backups that this retention policy does not keep"),
         OPTION("--timeout", "TIME", flag.timeout, "how long to wait for each node to answer [3s]"),
         SWITCH("--json", flag.json, "print the report as JSON"))},
  {0}};
