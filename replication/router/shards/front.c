/* Starts a front's requests, and answers them in order. See front.h. */
#include <stdlib.h>

#include "replication/router/forward_links.h"
#include "replication/router/pubsub/pubsub_frame.h"
#include "replication/router/shards/parts.h"

/* ---- beginning and ending -------------------------------------------------------------------------- */

bool front_may_begin(const struct client *c) {
  if (c->head == c->tail || c->is_redirected) return true;
  const struct request *q = request_at(c, c->head);
  if (q->route == TO_LISTENER && c->subscriptions) return false;
  return q->blocks || (c->head == c->sent && !forward_has_repeats(c));
}

/* The token of a group stands for keys of several slots, so a group that may have run cannot be repeated. */
static void dissolve_group(struct client *c, size_t first) {
  const struct request *q = request_at(c, first);
  const struct attempts attempts = {.changes = true, .maybe_done = q->attempts.maybe_done};
  for (size_t i = first; i < first + q->group.size; i++) request_at(c, i)->attempts = attempts;
  request_at(c, first)->group.size = 0;
}

/* For the client, this is like a change of the primary. */
void front_begin(struct client *c) {
  struct front *f = c->pinned || client_tracks(c) ? NULL : calloc(1, sizeof *f);
  if (!f) {
    client_end(c, NULL);
    return;
  }
  if (c->node != NO_NODE) forward_abandon_node(c, "the cluster has become a shard", false);
  forward_close_links(c, NO_NODE);
  reads_stop_waiting(c);
  c->front = f;
  c->waiting_ms = 0;
  f->watch.shard = NO_SHARD;
  f->watch.slot = NO_SLOT;
  resp_parser_init(&f->parser);
  struct cmd cmd;
  for (size_t i = c->head, at = c->head_at; i < c->tail; at += request_at(c, i++)->size) {
    struct request *q = request_at(c, i);
    if (q->group.size) dissolve_group(c, i);
    if (q->size && front_parse(c, (struct slice){c->wire.in.data + at, q->size}, &cmd)) front_classify(&cmd, q);
  }
  struct client *lane = c->last_lsn || c->subscriptions ? lane_open(c, 0) : NULL;
  if (!lane) return;
  lane->last_lsn = c->last_lsn;
  lane->last_epoch = c->last_epoch;
  f->subscribes = subscriptions_exist(c);
  if (c->subscriptions) subscriptions_move(lane, c);
}

void front_close(struct client *c) {
  struct front *f = c->front;
  if (!f) return;
  for (size_t i = 0; i < table_of(c)->count; i++) lane_close(c, (uint8_t)i);
  for (size_t i = c->head; i < c->tail; i++) parts_free(c, &request_at(c, i)->parts);
  resp_parser_free(&f->parser);
  buf_free(&f->reply);
  free(f->coverage);
  free(f);
  c->front = NULL;
}

bool front_subscribes(const struct client *c) {
  return c->front->subscribes;
}

size_t front_memory(const struct client *c) {
  const struct front *f = c->front;
  size_t bytes = sizeof *f + f->memory + f->reply.cap + f->parser.cap * sizeof *f->parser.args;
  for (size_t i = 0; i < table_of(c)->count; i++)
    if (f->lanes[i]) bytes += client_memory(f->lanes[i]);
  return bytes;
}

void front_classify(const struct cmd *cmd, struct request *q) {
  q->plan = q->effect == QUEUES ? plan_queued_command(cmd) : plan_command(cmd);
  if (q->route == TO_LISTENER && (q->plan.kind != PLAN_EVERY_SHARD || q->plan.how != MERGE_SUBSCRIBED))
    q->plan = (struct shard_plan){PLAN_EVERY_SHARD, MERGE_SAME, NO_SLOT};
  if (q->plan.kind == PLAN_REFUSE && q->effect == SETS_READ_LEVEL) q->route = TO_PRIMARY, q->valid = false;
  if (q->plan.kind != PLAN_REFUSE && q->route == TO_PINNED) /* CLIENT TRACKING OFF inside MULTI */
    q->plan = (struct shard_plan){PLAN_REFUSE, REFUSE_TRACKING, NO_SLOT};
}

/* ---- lanes ----------------------------------------------------------------------------------------- */

static void relay_messages(struct client *c) {
  const struct request *q = c->head == c->sent ? NULL : request_at(c, c->head);
  if (q && q->route == TO_LISTENER && q->plan.how == MERGE_SUBSCRIBED) return; /* the confirmation comes first */
  for (size_t i = 0; i < table_of(c)->count; i++) {
    struct buf *out = c->front->lanes[i] ? &c->front->lanes[i]->wire.out : NULL;
    if (!out || !out->len) continue;
    wire_put(&c->wire, out->data, out->len);
    out->len = 0;
  }
}

/* Every client has a lane to the home shard, where CLIENT LIST finds it. A subscriber has one to each shard. */
static void tend_lanes(struct client *c) {
  struct front *f = c->front;
  const struct shard_table *t = table_of(c);
  const bool changes_subscriptions = c->head != c->sent && request_at(c, c->head)->route == TO_LISTENER;
  const bool tells_end = client_input_ended(c) && !f->has_told_end;
  f->has_told_end |= tells_end;
  for (uint8_t i = 0; i < t->count && !c->closing; i++) {
    struct client *lane = f->lanes[i];
    if (!lane) {
      if (!t->shards[i].entry.is_removed && !changes_subscriptions && (i == t->home || f->subscribes)) lane_open(c, i);
    } else if (t->shards[i].entry.is_removed && !lane->lane->first && !lane->wire.out.len) {
      if (f->watch.shard == i) c->watch_lost = true, f->watch.shard = NO_SHARD;
      lane_close(c, i);
    } else if (lane->closing) {
      client_end(c, NULL);
    } else if (tells_end || (lane->held_since_ms && !lane_is_held_back(lane))) {
      client_wake(lane);
    }
  }
}

static void share_session(struct client *c, int reset_shard) {
  struct front *f = c->front;
  f->subscribes = false;
  transaction_settle(c);
  for (uint8_t i = 0; i < table_of(c)->count; i++) {
    if (reset_shard != NO_SHARD && i != reset_shard) lane_close(c, i);
    if (!f->lanes[i]) continue;
    request_copy_session(f->lanes[i], c);
    f->subscribes |= subscriptions_exist(f->lanes[i]);
  }
}

/* ---- answering ------------------------------------------------------------------------------------- */

static void finish_first(struct client *c, const struct buf *reply, bool from_node) {
  struct front *f = c->front;
  struct request *q = request_at(c, c->head);
  struct part *parts = q->parts;
  const bool changes_session = (q->effect != NO_EFFECT && q->effect != QUEUES) || q->route == TO_LISTENER;
  if (!reply->len) { /* there was no memory for it */
    client_end(c, NULL);
    return;
  }
  const int reset_shard = q->effect == RESETS && parts && !part_failed(parts) ? parts->shard : NO_SHARD;
  if (q->route == TO_LISTENER) q->muted &= pubsub_frame_parse(reply->data, reply->len).kind == FRAME_REPLY;
  q->parts = NULL;
  request_finish(c, reply->data, reply->len, from_node);
  parts_free(c, &parts);
  buf_free(&f->reply);
  free(f->coverage);
  f->coverage = NULL;
  f->pauses = 0;
  if (changes_session) share_session(c, reset_shard);
}

/* Returns true if the first request, which has been started, has been answered. */
static bool continue_first(struct client *c) {
  struct request *q = request_at(c, c->head);
  for (const struct part *p = q->parts; p; p = p->next)
    if (p->state != PART_DONE) return false;
  if (c->front->subscribes && !q->publishes) relay_messages(c);
  switch (q->plan.kind) {
  case PLAN_SPLIT:
    if (merge_failure(c, q->parts, q->attempts.changes)) break;
    if (q->plan.how == MERGE_VALUES)
      split_merge_values(c, q);
    else
      merge_replies(c, q->parts, q->plan.how);
    break;
  case PLAN_EVERY_SHARD:
    if (!fan_out_to_shards(c, q)) return false;
    break;
  case PLAN_EVERY_SLOT:
    if (!fan_out_to_slots(c, q)) return false;
    break;
  case PLAN_SCAN:
    if (!scan_continue(c, q)) return false;
    break;
  default:
    if (!q->parts) break; /* there was no memory */
    finish_first(c, &q->parts->reply, q->parts->from_node);
    return true;
  }
  finish_first(c, &c->front->reply, true);
  return true;
}

/* ---- starting -------------------------------------------------------------------------------------- */

static bool runs_alone(const struct request *q) {
  return q->plan.kind > PLAN_SPLIT || q->effect != NO_EFFECT || q->blocks || q->route == TO_ROUTER;
}

/* A message must not overtake the writes that it announces. */
static bool follows_all(const struct request *q) {
  return q->plan.kind == PLAN_HOME || q->publishes;
}

/* It was sent before the cluster became a shard. */
static bool cannot_repeat(const struct request *q) {
  return q->attempts.maybe_done && (q->plan.kind > PLAN_SLOT || !q->attempts.has_token);
}

static bool may_start_next(const struct client *c) {
  if (c->head == c->sent) return true;
  const struct request *q = request_at(c, c->sent), *before = request_at(c, c->sent - 1);
  if (runs_alone(q) || runs_alone(before) || cannot_repeat(q)) return false;
  if (!follows_all(q)) return true;
  return follows_all(before) && before->plan.kind == q->plan.kind &&
         (q->plan.kind == PLAN_SLOT || before->parts->shard == table_of(c)->home);
}

/* Returns true if the front has answered the first request itself. */
static bool answer_locally(struct client *c, struct request *q) {
  struct buf *reply = &c->front->reply;
  struct cmd cmd;
  if (q->route == TO_ROUTER) {
    request_answer_locally(c);
    share_session(c, NO_SHARD);
    return true;
  }
  if (q->effect == LOADS_POLICIES) { /* it is from before the cluster became a shard */
    front_check(c, resp_error(reply, "ERR the lanes load the policies"));
  } else if (cannot_repeat(q)) {
    c->router->v.in_doubt++;
    front_check(c, resp_error(reply, "INDOUBT the write may have taken effect before the cluster became a shard"));
  } else if (q->plan.kind == PLAN_REFUSE) {
    if (front_parse(c, first_request_bytes(c), &cmd)) front_check(c, plan_explain(q->plan.how, &cmd, reply));
    c->multi_aborted |= c->multi_count && (q->effect == QUEUES || q->route == TO_PINNED);
    c->front->watch.has_failed |= q->effect == WATCHES;
  } else if (!transaction_start(c, q)) {
    return false;
  }
  finish_first(c, reply, true);
  return true;
}

static void start_next(struct client *c) {
  struct request *q = request_at(c, c->sent);
  const struct slice bytes = {c->wire.in.data + c->sent_at, q->size};
  if (c->head == c->sent && answer_locally(c, q)) return;
  if (q->plan.kind == PLAN_SPLIT) split_start(c, q, bytes);
  if (q->plan.kind <= PLAN_SLOT && (q->parts || part_add(c, c->sent, &q->parts, q->plan.slot))) {
    /* A setting must reach the link that watches keys, because that link cannot be replaced. */
    if (q->plan.kind == PLAN_HOME && c->front->watch.shard != NO_SHARD && q->effect != NO_EFFECT)
      q->parts->shard = c->front->watch.shard;
    q->parts->attempts = q->attempts;
    q->parts->token = q->token;
    part_start(c, q->parts, bytes);
  }
  c->sent++;
  c->sent_at += q->size;
}

void front_run(struct client *c) {
  struct front *f = c->front;
  const bool has_changed = f->version != table_of(c)->version;
  f->version = table_of(c)->version;
  if (has_changed) f->not_before_ms = 0;
  if (has_changed || f->holds) parts_review(c);
  while (!c->closing && c->head != c->sent && continue_first(c)) continue;
  if (!c->closing) relay_messages(c);
  tend_lanes(c);
  while (!c->closing && c->sent != c->tail && may_start_next(c)) {
    start_next(c);
    if (!c->closing && c->sent == c->head + 1) continue_first(c);
  }
}
