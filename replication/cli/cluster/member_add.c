/* `dabbawal member add` adds a learner, and then watches the primary until the learner has its vote. The primary
 * gives the vote by itself, so interrupting the command does no harm. */
#include <string.h>

#include "replication/cli/connect_options.h"
#include "replication/cli/cluster/member.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"
#include "wal/base/service/backoff.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define CATCH_UP_MS 600000u /* without --timeout, the longest wait for a learner that is connected */
#define HINT_MS 2000u       /* after this time without a connection, the command says what to check */
#define PROGRESS_MS 5000u
#define PROBE_MS 1000u
#define POLL_FIRST_MS 10u
#define POLL_MAX_MS 500u

enum stage { NO_PRIMARY, SILENT, NOT_FOLLOWING, COPYING, CATCHING_UP, VOTING, VOTER, DUPLICATE, NO_REGION, GONE };

struct progress {
  enum stage stage;
  char text[600];
};

int member_check_address(const struct member_session *s, const char *address) {
  const cJSON *node = field_find(field_object(s->status, "membership"), "members", "client_address", address);
  if (!node) node = field_find(s->status, "members", "client_address", address);
  if (!node) return EXIT_OK;
  return cli_fail(s->command, EXIT_RUNTIME,
                  "%s is the client address of node %s; give its --listen address instead (%s). Nothing was changed",
                  address, field_node_label(s->status, field_id(node, "node_id")),
                  *field_text(node, "address") ? field_text(node, "address") : "it has none yet");
}

/* Does not log in, because a mistyped address must not receive the password. */
static bool is_client_port(const char *address) {
  struct dial_access access;
  struct buf reply = {0};
  char kind = 0;
  if (cli_access_get(&access) != DW_OK) return false;
  access = (struct dial_access){.tls = access.tls, .tls_optional = true};
  const int rc = resp_call_as(address, &access, PROBE_MS, "PING", &kind, &reply);
  const bool is = rc == DW_OK || (rc == DW_INVALID && dw_error_reason() == REASON_LOGIN_REQUIRED);
  buf_free(&reply);
  return is;
}

static const cJSON *voter_with_id(const cJSON *membership, const char *id) {
  const cJSON *members = field_list(membership, "members"), *one;
  cJSON_ArrayForEach(one, members) {
    if (field_is(one, "state", "voter") && field_is(one, "node_id", id)) return one;
  }
  return NULL;
}

static enum stage assess(const cJSON *status, const char *address, char *text, size_t cap) {
  const cJSON *membership = field_object(status, "membership"), *members = field_list(membership, "members");
  const cJSON *member = NULL, *one;
  cJSON_ArrayForEach(one, members) {
    if (field_is(one, "address", address) && !field_is(one, "state", "removed")) member = one;
  }
  const char *id = field_id(member, "node_id"), *name = field_node_label(status, id);
  const cJSON *follower = field_find(status, "followers", "node_id", id), *twin = voter_with_id(membership, id);
  if (!member) {
    snprintf(text, cap, "%s is no longer a member; another command has removed it", address);
    return GONE;
  }
  if (field_is(member, "state", "voter")) {
    const bool pending = field_true(membership, "pending");
    snprintf(text, cap, pending ? "%s has caught up; committing its vote" : "%s is a voter", *id ? name : address);
    return pending ? VOTING : VOTER;
  }
  if (!*id) {
    snprintf(text, cap, "no node of this cluster has answered the primary at %s", address);
    return SILENT;
  }
  if (twin) {
    snprintf(text, cap, "the node at %s has the id %s, like the member at %s. It is the same node, or needs another id",
             address, id, field_text(twin, "address"));
    return DUPLICATE;
  }
  if (!field_connected(follower)) {
    snprintf(text, cap, "the node at %s does not replicate from the primary%s%s", address,
             *field_text(follower, "error") ? ": " : "", field_text(follower, "error"));
    return NOT_FOLLOWING;
  }
  if (field_lacks_region(status, member)) {
    snprintf(text, cap,
             "%s gets no vote, because it has no region and the cluster uses ack-regions. Give it one with 'dabbawal "
             "member set NODE %s region=NAME'",
             name, address);
    return NO_REGION;
  }
  if (field_is(follower, "state", "bootstrapping")) {
    snprintf(text, cap, "%s is copying the data: %s so far", name,
             words_bytes(field_number(follower, "sent_bytes")).text);
    return COPYING;
  }
  const double lag = field_number(follower, "lag_bytes");
  if (lag > 0)
    snprintf(text, cap, "%s is catching up: %s of log to go", name, words_bytes(lag).text);
  else
    snprintf(text, cap, "%s has caught up; waiting for its vote", name);
  return CATCHING_UP;
}

static void look(struct member_session *s, const char *address, struct progress *p) {
  p->stage = NO_PRIMARY;
  if (member_find_primary(s) == DW_OK)
    p->stage = assess(s->status, address, p->text, sizeof p->text);
  else
    dw_error_copy(p->text, sizeof p->text);
}

static int give_up(const struct member_session *s, const char *address, const char *why, bool may_join) {
  return cli_fail(
      s->command, EXIT_RUNTIME,
      "%s. It stays a learner, which does not affect the quorum%s. To take it back, run: dabbawal member remove %s %s",
      why, may_join ? ", and gets its vote when it has caught up" : "", s->node, address);
}

static void say_what_to_check(const struct member_session *s, const struct progress *p) {
  if (field_number(field_object(s->status, "residency"), "rules") > 0)
    cli_wrong(s->command, "the cluster has residency rules, so the node gets no data until its certificate names a "
                          "permitted region, or you run 'dabbawal member set NODE ADDRESS confirmed-region=NAME'");
  cli_wrong(s->command, "%s. %s", p->text,
            p->stage == SILENT
                ? "Check that the node runs, that the primary can connect to it, and that this is its --listen "
                  "address, which any TLS certificate must cover. The node needs an id of its own, and an empty data "
                  "directory if it was removed or is from another cluster"
                : "Start it with --primary set to the primary's --listen address, or run dabbawal follow. A node that "
                  "was removed needs an empty data directory first");
}

static int await_vote(struct member_session *s, const char *address) {
  struct progress p;
  enum stage shown = NO_PRIMARY;
  uint64_t connected_ms = member_elapsed_ms(s), shown_ms = 0;
  for (struct backoff poll = {0};;) {
    look(s, address, &p);
    const uint64_t now = member_elapsed_ms(s);
    const bool absent = p.stage == SILENT || p.stage == NOT_FOLLOWING, connected = p.stage > NOT_FOLLOWING;
    if (p.stage == GONE) return cli_fail(s->command, EXIT_RUNTIME, "%s", p.text);
    if (p.stage == DUPLICATE || p.stage == NO_REGION) return give_up(s, address, p.text, false);
    if (connected) connected_ms = now;
    const bool over =
        s->timeout_ms ? now >= s->timeout_ms : now >= CATCH_UP_MS || now - connected_ms >= MEMBER_TIMEOUT_MS;
    if (connected && (p.stage != shown || now - shown_ms >= PROGRESS_MS)) {
      text_printable(p.text);
      printf("%s\n", p.text);
      fflush(stdout);
      shown = p.stage;
      shown_ms = now;
    } else if (absent && p.stage != shown && (over || now - connected_ms >= HINT_MS)) {
      if (p.stage == SILENT && is_client_port(address)) {
        snprintf(p.text, sizeof p.text, "%s is a client port, not the node's --listen port", address);
        return give_up(s, address, p.text, false);
      }
      say_what_to_check(s, &p);
      shown = p.stage;
    }
    if (p.stage == VOTER) return EXIT_OK;
    if (over && (p.stage == NO_PRIMARY || p.stage == VOTING))
      return cli_fail(s->command, EXIT_RUNTIME, "gave up waiting for the vote: %s. Check with dabbawal member list %s",
                      p.text, s->node);
    if (over) {
      snprintf(p.text, sizeof p.text, "gave up waiting for %s", address);
      return give_up(s, address, p.text, true);
    }
    sleep_ms(backoff_next(&poll, POLL_FIRST_MS, POLL_MAX_MS));
  }
}

int member_add(struct member_session *s, const char *address, bool wait) {
  const cJSON *present = field_find(field_object(s->status, "membership"), "members", "address", address);
  if (field_is(present, "state", "voter") || field_is(present, "state", "learner"))
    printf("%s is already a %s\n", address, field_text(present, "state"));
  int code = member_check_address(s, address);
  if (code == EXIT_OK) code = member_send(s, (const char *[]){"DW.MEMBER", "ADD", address, NULL});
  fflush(stdout);
  return code == EXIT_OK && wait ? await_vote(s, address) : code;
}
