/* Finds the primary from any node, and sends it a membership change. */
#include <string.h>

#include "replication/cli/cli.h"
#include "replication/cli/cluster/member.h"
#include "replication/cli/status_query.h"
#include "replication/client/primary_search.h"
#include "replication/membership/members.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define STATUS_MS 5000u /* the longest wait for one status */
#define LEAST_MS 1000u  /* a request gets this much time even if --timeout is about to run out */
#define RETRY_MS 3000u  /* how long a temporary refusal is retried */
#define HOPS 4u

uint64_t member_elapsed_ms(const struct member_session *s) {
  return monotonic_ms() - s->began_ms;
}

static unsigned limit_ms(const struct member_session *s) {
  return s->timeout_ms ? s->timeout_ms : MEMBER_TIMEOUT_MS;
}

static unsigned left_ms(const struct member_session *s) {
  const uint64_t all = limit_ms(s), used = member_elapsed_ms(s);
  return all > used + LEAST_MS ? (unsigned)(all - used) : LEAST_MS;
}

/* Sleeps before the next attempt, twice as long each time. Returns false if there is no time for one. */
static bool back_off(const struct member_session *s, unsigned *slept_ms) {
  const unsigned pause = *slept_ms ? *slept_ms : 50;
  if (*slept_ms >= RETRY_MS || member_elapsed_ms(s) + pause >= limit_ms(s)) return false;
  sleep_ms(pause);
  *slept_ms += pause;
  return true;
}

/* ---- finding the primary ----------------------------------------------------------------------- */

static int fetch_status(struct member_session *s, const char *address) {
  const unsigned wait = s->timeout_ms && left_ms(s) < STATUS_MS ? left_ms(s) : STATUS_MS;
  struct buf json = {0};
  char kind = 0;
  int rc = resp_call(address, wait, "DW.STATUS", &kind, &json);
  cJSON_Delete(s->status);
  s->status = rc ? NULL : status_query_parse(address, (const char *)json.data);
  buf_free(&json);
  return rc ? rc : s->status ? DW_OK : DW_CORRUPT;
}

bool member_reachable_address(const char *reported, const char *from, char out[MSG_ADDRESS_BYTES]) {
  snprintf(out, MSG_ADDRESS_BYTES, "%s", reported);
  members_fill_host(out, dial_is_local(from) ? "127.0.0.1:1" : from);
  return field_is_address(out);
}

static int no_primary(const cJSON *status, const char *address) {
  if (field_true(field_object(status, "membership"), "removed"))
    return dw_fail(DW_INVALID, "%s was removed from the cluster; name one of the remaining nodes instead", address);
  if (*field_id(status, "primary_node") && !*field_text(status, "primary_client"))
    return dw_fail(DW_READ_ONLY, "%s does not know the client address of the primary; name the primary instead",
                   address);
  return dw_fail(DW_READ_ONLY, "%s does not know of a working primary; check with dabbawal doctor %s", address,
                 address);
}

/* The seeds are the node that the user named and the last known primary, which is asked first. */
static int ask(void *arg, struct primary_search *search) {
  struct member_session *s = arg;
  char at[ADDRESS_BYTES];
  snprintf(at, sizeof at, "%s", search->hops ? search->address : search->seed ? s->primary : s->node);
  const int rc = fetch_status(s, at);
  if (rc) return search->hops ? dw_fail_prefix(DW_READ_ONLY, "cannot reach the primary") : rc;
  if (field_is(s->status, "role", "primary") && !field_true(s->status, "fenced")) {
    memcpy(s->primary, at, sizeof at);
    return DW_OK;
  }
  if (!member_reachable_address(field_text(s->status, "primary_client"), at, search->hint)) search->hint[0] = 0;
  return no_primary(s->status, at);
}

int member_find_primary(struct member_session *s) {
  const size_t seeds = s->primary[0] && strcmp(s->primary, s->node) != 0 ? 2 : 1;
  const int rc = primary_search_run(&(struct primary_search){.seeds = seeds, .first = 1, .max_hops = HOPS}, ask, s);
  if (rc) {
    cJSON_Delete(s->status);
    s->status = NULL;
  }
  return rc;
}

int member_begin(struct member_session *s) {
  unsigned slept_ms = 0;
  int rc;
  while ((rc = member_find_primary(s)) == DW_READ_ONLY && back_off(s, &slept_ms)) continue;
  if (rc) return cli_fail(s->command, EXIT_RUNTIME, "%s; nothing was changed", dw_last_error());
  if (field_object(s->status, "membership")) return EXIT_OK;
  return cli_fail(s->command, EXIT_RUNTIME,
                  "the primary %s runs an older release that cannot change members; upgrade all nodes first",
                  s->primary);
}

/* ---- removing the primary ---------------------------------------------------------------------- */

struct successor {
  const cJSON *member, *follower; /* in the primary's status */
  double priority;
};

/* Prefers a follower that is nearly caught up, because writes pause until it is. Then priority decides, then lag. */
static bool is_better(const struct successor *a, const struct successor *b) {
  const bool close = field_number(a->follower, "lag_ms") < 1000;
  if (close != (field_number(b->follower, "lag_ms") < 1000)) return close;
  if (a->priority != b->priority) return a->priority > b->priority;
  return field_number(a->follower, "lag_lsns") < field_number(b->follower, "lag_lsns");
}

/* Asks the voter itself, because the primary does not see a change made with `dabbawal config`. Returns 0 if the voter
 * lacks the primary's coordinator: it could not take the lease, so a failover would replace it at once. */
static double priority_of(const struct member_session *s, const cJSON *member, const char *client) {
  struct member_session voter = {.timeout_ms = s->timeout_ms, .began_ms = s->began_ms};
  if (fetch_status(&voter, client) != DW_OK) return field_number(member, "priority"); /* the switchover reports it */
  const cJSON *view = field_object(voter.status, "membership");
  if (field_number(view, "version") == field_number(field_object(s->status, "membership"), "version"))
    member = field_find(view, "members", "node_id", field_id(member, "node_id"));
  const bool lacks_lease = field_object(s->status, "coordinator") && !field_object(voter.status, "coordinator");
  const double priority = lacks_lease ? 0 : field_number(member, "priority");
  cJSON_Delete(voter.status);
  return priority;
}

const cJSON *member_choose_successor(const struct member_session *s, char address[MSG_ADDRESS_BYTES]) {
  const cJSON *members = field_list(field_object(s->status, "membership"), "members"), *member;
  struct successor best = {0};
  cJSON_ArrayForEach(member, members) {
    const cJSON *follower = field_find(s->status, "followers", "node_id", field_id(member, "node_id"));
    char client[MSG_ADDRESS_BYTES];
    if (!field_is(member, "state", "voter") || !field_gets_log(follower, "state") || field_true(follower, "delayed") ||
        field_region_out_of_sync(s->status, field_text(member, "region")) ||
        !member_reachable_address(field_text(member, "client_address"), s->primary, client))
      continue;
    const struct successor one = {member, follower, priority_of(s, member, client)};
    if (one.priority <= 0 || (best.member && !is_better(&one, &best))) continue;
    best = one;
    memcpy(address, client, sizeof client);
  }
  return best.member;
}

static int switch_over(struct member_session *s) {
  char to[MSG_ADDRESS_BYTES];
  const int code = member_begin(s);
  if (code) return code;
  const cJSON *successor = member_choose_successor(s, to);
  if (!successor)
    return cli_fail(s->command, EXIT_RUNTIME,
                    "no voter can replace the primary: a successor must be connected, not delayed, not in a region "
                    "that is out of sync, and have a priority "
                    "above 0, a client port, and --coordinator if the primary has it. Nothing was changed. To choose "
                    "one yourself, run dabbawal switchover");
  printf("%s is the primary; switching over to %s\n", field_node_label(s->status, field_id(s->status, "node_id")),
         field_node_label(s->status, field_id(successor, "node_id")));
  fflush(stdout);
  if (cli_hand_over(s->primary, to, s->timeout_ms ? left_ms(s) : 0, stdout) != EXIT_OK)
    return cli_fail(s->command, EXIT_RUNTIME, "the switchover failed, so the member was not removed");
  snprintf(s->primary, sizeof s->primary, "%s", to);
  return EXIT_OK;
}

/* ---- sending ----------------------------------------------------------------------------------- */

/* Sets *refusal to the node's error reply, which `reply` owns, or to "" if there was none. */
static int send_once(const struct member_session *s, const char *const *words, struct buf *reply,
                     const char **refusal) {
  const unsigned wait = left_ms(s);
  const void *argv[8];
  size_t argl[8], argc = 0;
  char ms[16], kind = 0;
  for (; words[argc]; argc++) argv[argc] = words[argc];
  if (s->force) argv[argc++] = "FORCE";
  /* The node gives up first, so that it can say why. It accepts no other change while it waits, so the time is capped.
   */
  snprintf(ms, sizeof ms, "%u", wait - wait / 4 < MEMBER_TIMEOUT_MS ? wait - wait / 4 : MEMBER_TIMEOUT_MS);
  if (s->timeout_ms) {
    argv[argc++] = "TIMEOUT";
    argv[argc++] = ms;
  }
  for (size_t i = 0; i < argc; i++) argl[i] = strlen(argv[i]);
  reply->len = 0;
  const int rc = resp_call_argv(s->primary, wait, argc, argv, argl, &kind, reply);
  *refusal = rc == DW_INVALID && reply->len ? (const char *)reply->data : "";
  return rc;
}

static bool has_code(const char *refusal, const char *code) {
  return strncmp(refusal, code, strlen(code)) == 0;
}

static int report_failure(const struct member_session *s, int rc, const char *refusal, bool switched) {
  const char *after = switched ? ". The switchover has taken place, so you can repeat the command" : "";
  if (dw_error()->in_doubt || rc != DW_INVALID)
    return cli_fail(s->command, EXIT_RUNTIME, "%s. The outcome is unknown: check with dabbawal member list %s",
                    *refusal ? refusal : dw_last_error(), s->primary);
  return cli_fail(s->command, EXIT_RUNTIME, "%s%s",
                  has_code(refusal, "ERR ") ? refusal + 4
                  : *refusal                ? refusal
                                            : dw_last_error(),
                  after);
}

int member_send(struct member_session *s, const char *const *words) {
  struct buf reply = {0};
  const char *refusal;
  unsigned slept_ms = 0;
  bool switched = false;
  int rc, code = EXIT_OK;
  while (code == EXIT_OK && (rc = send_once(s, words, &reply, &refusal)) != DW_OK) {
    const bool moved = has_code(refusal, "READONLY") || has_code(refusal, "FENCED");
    /* After a switchover, the followers need a moment to connect to the new primary. */
    const bool temporary = moved || has_code(refusal, "LOCKED") || (switched && *refusal && !dw_error()->in_doubt);
    /* The primary gives this answer only if nothing else speaks against the removal. */
    if (!switched && dw_error_reason() == REASON_NEEDS_SWITCHOVER) {
      code = switch_over(s);
      switched = true;
      slept_ms = 0;
    } else if (!temporary || !back_off(s, &slept_ms)) {
      code = report_failure(s, rc, refusal, switched);
    } else if (moved) {
      code = member_begin(s);
    }
  }
  if (code == EXIT_OK) {
    text_printable((char *)reply.data);
    printf("%s%s%s\n", s->label ? s->label : "", s->label ? ": " : "", (const char *)reply.data);
  }
  buf_free(&reply);
  return code;
}
