/* Passes parts to the lanes, and takes their replies. See front.h. */
#include <stdio.h>
#include <stdlib.h>

#include "replication/router/forward_links.h"
#include "replication/router/shards/parts.h"
#include "engine/collections/encoding.h"

#define BLOCKED_MS 1000u /* a blocking command that a shard has kept for this long was accepted there */

/* ---- the front's side ------------------------------------------------------------------------------ */

static void copy_subscriptions(const struct client *c, struct client *lane) {
  for (size_t i = 0; i < table_of(c)->count; i++)
    if (c->front->lanes[i] && subscriptions_exist(c->front->lanes[i])) {
      subscriptions_copy(lane, c->front->lanes[i]);
      return;
    }
}

struct client *lane_open(struct client *c, uint8_t shard) {
  if (c->front->lanes[shard]) return c->front->lanes[shard];
  struct known_shard *s = &table_of(c)->shards[shard];
  struct lane *state = calloc(1, sizeof *state);
  struct client *lane = state ? client_create(s->router, c->id) : NULL;
  if (!lane) {
    free(state);
    client_end(c, NULL);
    return NULL;
  }
  state->shard = shard;
  lane->lane = state;
  lane->outer = c;
  lane->groups_declined = true; /* a token cannot follow keys to different shards */
  request_copy_session(lane, c);
  if (c->front->subscribes) copy_subscriptions(c, lane);
  s->lanes++;
  client_wake(lane);
  return c->front->lanes[shard] = lane;
}

void lane_close(struct client *c, uint8_t shard) {
  struct client *lane = c->front->lanes[shard];
  if (!lane) return;
  for (struct part *p = lane->lane->first, *behind; p; p = behind) {
    behind = p->behind;
    if (p->is_orphan) parts_free(c, &p);
  }
  client_end(lane, NULL);
  client_wake(lane); /* its router frees it */
  free(lane->lane);
  lane->lane = NULL;
  lane->outer = lane;
  c->front->lanes[shard] = NULL;
  table_of(c)->shards[shard].lanes--;
}

void lane_send(struct client *c, uint8_t shard, struct part *p, struct slice request) {
  if (!p->is_orphan) transaction_follow_watch(c, shard, p);
  struct client *lane = p->state == PART_DONE ? NULL : lane_open(c, shard);
  if (!lane) return;
  struct lane *l = lane->lane;
  if (p->command.len) request = (struct slice){p->command.data, p->command.len};
  if (buf_append(&lane->wire.in, request.data, request.n)) client_end(c, NULL);
  if (!l->first) lane->waiting_ms = p->request < l->late_until ? l->late_since_ms : p->held_ms;
  part_count_memory(c, p);
  p->state = PART_SENT;
  p->shard = shard;
  p->sent_ms = c->router->v.now_ms;
  p->answered = 0;
  p->reply.len = 0;
  p->is_redirected = false;
  p->behind = NULL;
  *(l->first ? &l->last->behind : &l->first) = p;
  l->last = p;
  if (!l->unparsed) l->unparsed = p;
  client_wake(lane);
}

/* ---- requests in a lane ---------------------------------------------------------------------------- */

void lane_classify(struct client *lane, struct request *q) {
  struct lane *l = lane->lane;
  const struct part *p = l->unparsed;
  q->plan = (struct shard_plan){.slot = NO_SLOT};
  if (++l->parsed < p->commands) return;
  l->unparsed = p->behind;
  l->parsed = 0;
  if (p->commands == 1 && q->effect == NO_EFFECT)
    q->plan = (struct shard_plan){.kind = PLAN_SLOT, .slot = (int16_t)p->slot};
  if (p->needs_primary) q->route = TO_PRIMARY;
  if (p->needs_primary && q->attempts.changes) q->after = lane->tail;
  if (p->attempts.maybe_done) {
    q->attempts.maybe_done = q->needs_new_link = true;
    q->attempts.has_token &= p->attempts.has_token;
    q->token = p->token;
    q->token_made = q->wrap;
  }
  if (q->blocks && lane->outer->blocking.request == p->request + 1) blocking_resume(lane, &lane->outer->blocking);
}

void lane_parse_again(struct client *lane) {
  lane->lane->unparsed = lane->lane->first;
  lane->lane->parsed = lane->lane->first ? lane->lane->first->answered : 0;
}

void lane_find_script(struct client *lane, struct slice digest) {
  const struct shard_table *t = table_of(lane);
  struct router *r = lane->router;
  if (known_scripts_copy(&r->scripts, &r->scripts, digest, 0)) return;
  for (size_t i = 0; i < t->count; i++)
    if (known_scripts_copy(&r->scripts, &t->shards[i].router->scripts, digest, script_cache_bytes(r))) return;
}

/* A key that the request writes is preferred, because the user must be allowed to write it. The request runs alone. */
struct slice lane_outcome_key(struct client *lane) {
  struct client *c = lane->outer;
  const struct part *p = lane->lane->first;
  struct slice rest = p->command.len ? (struct slice){p->command.data, p->command.len} : first_request_bytes(c),
               key = {0};
  struct cmd cmd;
  for (size_t size; rest.n && (size = front_parse(c, rest, &cmd)); rest.data += size, rest.n -= size) {
    const struct cmd_spec *spec = resp_find(cmd.argv[0], cmd.argl[0]);
    if (!spec || !arity_fits(spec->arity, cmd.argc)) continue;
    const struct key_range keys = command_keys(&cmd, spec, NULL);
    if (!keys.first || keys.first >= least(keys.end, cmd.argc)) continue;
    key = (struct slice){cmd.argv[keys.first], cmd.argl[keys.first]};
    if (spec->flags & CMD_WRITE) break;
  }
  return key;
}

/* The lanes of the first request must go on, or the replies that wait for it would never leave. */
bool lane_is_held_back(const struct client *lane) {
  const struct client *c = lane->outer;
  const size_t limit = c->router->opt.client_memory / 8;
  if (wire_unsent(&c->wire) > limit) return true;
  if (c->front->memory <= limit || c->front->holds || c->head == c->tail) return false;
  for (const struct part *p = request_at(c, c->head)->parts; p; p = p->next)
    if (p->state == PART_SENT && p->shard == lane->lane->shard) return false;
  return true;
}

bool lane_recalls(const struct client *lane, const struct request *q) {
  if (q->plan.kind != PLAN_SLOT || q->plan.slot == NO_SLOT) return false;
  return table_of(lane)->owner[q->plan.slot] != lane->lane->shard ||
         slot_set_has(&lane->outer->front->held, (unsigned)q->plan.slot);
}

bool lane_may_have_run_later(const struct client *lane) {
  const int slot = request_at(lane, lane->head)->plan.slot;
  for (size_t i = lane->head + 1; i < lane->tail; i++)
    if (request_at(lane, i)->plan.slot == slot && request_at(lane, i)->attempts.maybe_done) return true;
  return false;
}

/* ---- replies --------------------------------------------------------------------------------------- */

static bool has_code(const uint8_t *reply, size_t n, const char *code) {
  return n > strlen(code) && memcmp(reply, code, strlen(code)) == 0;
}

/* A script can return any error, and only a shard escapes one that looks like a redirect. */
bool reply_redirects(const struct client *c, const uint8_t *reply, size_t n) {
  const bool is_shard = c->lane ? !table_of(c)->has_left : c->router->is_sharded;
  if ((c->committed && !c->had_no_effect) || (c->uses_scripts && !is_shard)) return false;
  return has_code(reply, n, "-MOVED ") || has_code(reply, n, "-CLUSTERDOWN ");
}

void lane_add_to_reply(struct client *lane, const void *bytes, size_t n) {
  struct part *p = lane->lane->first;
  if (buf_append(&p->reply, bytes, n)) client_end(lane->outer, NULL);
  part_count_memory(lane->outer, p);
}

/* The first error of a transaction's other commands is the reason why its EXEC fails. */
static void take_exec_reply(struct client *lane, struct part *p, const uint8_t *reply, size_t n) {
  static const char aborted[] = "-" EXEC_ABORTED " ";
  if (p->reply.len && has_code(reply, n, "-EXECABORT ")) {
    front_check(lane->outer,
                buf_splice(&p->reply, 0, 1, &(struct slice){(const uint8_t *)aborted, sizeof aborted - 1}, 1));
    return;
  }
  p->reply.len = 0;
  lane_add_to_reply(lane, reply, n);
}

void lane_take_reply(struct client *lane, const uint8_t *reply, size_t n, bool from_node) {
  struct client *c = lane->outer;
  struct part *p = lane->lane->first;
  const struct request *q = request_at(lane, lane->head);
  if (from_node) {
    lane->lane->late_until = 0;
  } else if (lane->lane->late_until <= p->request) {
    lane->lane->late_until = c->tail;
    lane->lane->late_since_ms = lane->waiting_ms;
  }
  if (++p->answered < p->commands) {
    if (reply[0] == '-' && !p->reply.len) lane_add_to_reply(lane, reply, n);
    return;
  }
  if (p->state == PART_SENT) { /* otherwise it has been returned */
    if (p->commands > 1)
      take_exec_reply(lane, p, reply, n);
    else if (!q->muted)
      lane_add_to_reply(lane, reply, n);
    p->state = PART_DONE;
    p->from_node = from_node;
    const bool may_have_run = from_node || q->attempts.maybe_done;
    if (may_have_run && p->slot != NO_SLOT && slot_set_has(&c->front->held, (unsigned)p->slot))
      parts_fail_overtaken(c, p);
  }
  lane->lane->first = p->behind;
  if (p->is_orphan) parts_free(c, &p);
}

/* Removes the first request from the lane. Its part keeps what the next attempt needs. */
static void give_back(struct client *lane, const char *error) {
  static const char no_reply[] = "-\r\n";
  struct client *c = lane->outer;
  struct part *p = lane->lane->first;
  const struct request *q = request_at(lane, lane->head);
  p->attempts = q->attempts;
  p->attempts.in_flight = false;
  p->token = q->token;
  if (q->blocks) blocking_suspend(lane, &c->blocking, p->request);
  if (q->blocks && c->router->v.now_ms - p->sent_ms > BLOCKED_MS)
    p->held_ms = 0;
  else if (!p->held_ms)
    p->held_ms = lane->waiting_ms;
  if (error)
    part_fail(c, p, error);
  else
    part_hold(c, p);
  request_finish(lane, no_reply, sizeof no_reply - 1, true);
}

void lane_return_first(struct client *lane) {
  give_back(lane, NULL);
}

/* A script or SORT can use a key that is not among its arguments. */
static bool names_other_slot(const struct part *p, const uint8_t *error, size_t n) {
  char own[32];
  snprintf(own, sizeof own, "-MOVED %d ", p->slot);
  return has_code(error, n, "-MOVED ") && !has_code(error, n, own);
}

bool lane_take_error(struct client *lane, const uint8_t *error, size_t n) {
  struct client *c = lane->outer;
  struct part *p = lane->lane->first;
  const struct request *q = request_at(lane, lane->head);
  if (q->effect == LOADS_POLICIES || !reply_redirects(lane, error, n) || p->answered + 1 < p->commands) return false;
  p->is_redirected = true;
  c->router->v.redirects++;
  const uint8_t kind = request_at(c, p->request)->plan.kind;
  if (p->slot == NO_SLOT && kind >= PLAN_EVERY_SHARD) return false; /* fan_out.c tries again */
  if (p->slot == NO_SLOT && has_code(error, n, "-CLUSTERDOWN ")) return false;
  if (p->slot == NO_SLOT || names_other_slot(p, error, n)) {
    give_back(lane, "CROSSSLOT nothing was done: the command uses a key of another slot than its arguments");
    return true;
  }
  if (table_of(c)->owner[p->slot] == p->shard) front_pause(c);
  give_back(lane, NULL);
  return true;
}
