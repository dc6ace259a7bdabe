/* Sends a command to all shards. See parts.h. */
#include <stdlib.h>

#include "replication/router/shards/parts.h"

bool fan_out_waits(struct client *c) {
  return c->router->v.now_ms < c->front->not_before_ms;
}

bool fan_out_is_late(struct client *c) {
  struct router *r = c->router;
  if (!c->waiting_ms) c->waiting_ms = r->v.now_ms;
  if (r->v.now_ms - c->waiting_ms < r->opt.timeout_ms) return false;
  const struct request *q = request_at(c, c->head);
  r->v.timeouts++;
  r->v.in_doubt += q->attempts.maybe_done;
  front_check(c, resp_error(&c->front->reply, "%s: the shards did not serve all slots in time",
                            q->attempts.maybe_done ? "INDOUBT the command may have taken effect in part"
                                                   : "TIMEOUT certainly not done"));
  return true;
}

/* ---- every shard ----------------------------------------------------------------------------------- */

/* WAIT needs only the shards to which the client has written. */
static bool needs_shard(const struct client *c, const struct request *q, uint8_t shard) {
  const struct client *lane = c->front->lanes[shard];
  return !table_of(c)->shards[shard].entry.is_removed && (q->effect != WAITS_FOR_FOLLOWERS || (lane && lane->last_lsn));
}

static void send_to_shards(struct client *c, struct request *q) {
  struct part **end = &q->parts;
  for (uint8_t i = 0; i < table_of(c)->count; i++) {
    if (!needs_shard(c, q, i) || !part_add(c, c->head, end, NO_SLOT)) continue;
    (*end)->shard = i;
    end = &(*end)->next;
  }
  if (!q->parts) part_add(c, c->head, end, NO_SLOT); /* for the home shard */
  for (struct part *p = q->parts; p && !c->closing; p = p->next) part_start(c, p, first_request_bytes(c));
}

static void merge_shards(struct client *c, const struct request *q) {
  for (struct part *p = q->parts; p; p = p->next) {
    if (q->plan.how == MERGE_SUCCESS && !part_failed(p)) {
      merge_replies(c, p, MERGE_SAME);
      return;
    }
    if (q->route == TO_LISTENER && (!p->from_node || part_failed(p) != part_failed(q->parts)))
      client_end(c, NULL); /* the lanes now have different subscriptions */
  }
  if (!merge_failure(c, q->parts, q->attempts.changes)) merge_replies(c, q->parts, q->plan.how);
}

bool fan_out_to_shards(struct client *c, struct request *q) {
  if (q->parts) {
    merge_shards(c, q);
    return true;
  }
  if (!table_of(c)->is_known && !table_of(c)->has_left) return fan_out_is_late(c);
  send_to_shards(c, q);
  return false;
}

/* ---- every slot ------------------------------------------------------------------------------------ */

struct coverage *fan_out_begin(struct client *c) {
  struct coverage *coverage = c->front->coverage = calloc(1, sizeof *coverage);
  if (coverage)
    memset(&coverage->rest, 0xff, sizeof coverage->rest);
  else
    client_end(c, NULL);
  return coverage;
}

struct part **fan_out_send(struct client *c, struct part **link, uint8_t shard, struct slice command) {
  static const uint8_t served[] = "*1\r\n$9\r\nDW.SERVED\r\n";
  for (int i = 0; i < 3 && !c->closing; i++) {
    struct part *p = part_add(c, c->head, link, NO_SLOT);
    if (!p) break;
    p->needs_primary = true;
    p->held_ms = c->waiting_ms;
    lane_send(c, shard, p, i == 1 ? command : (struct slice){served, sizeof served - 1});
    link = &p->next;
  }
  return link;
}

void fan_out_served(const struct part *three, struct slot_set *slots) {
  const struct buf *before = &three->reply, *after = &three->next->next->reply;
  *slots = (struct slot_set){0};
  if (part_failed(three) || part_failed(three->next)) return;
  if (before->len != after->len || memcmp(before->data, after->data, before->len) != 0) return;
  const uint8_t *space = memchr(before->data, ' ', before->len), *end = before->data + before->len - 2;
  if (!space || space >= end || slot_set_parse(space + 1, (size_t)(end - space - 1), slots))
    *slots = (struct slot_set){0};
}

bool fan_out_failure(struct client *c, const struct part *parts, bool changes) {
  const struct part *failed = NULL;
  for (const struct part *three = parts; three; three = three->next->next->next) {
    const struct part *command = three->next, *after = command->next;
    if (part_failed(command) && !command->is_redirected) failed = command;
    if (!failed && (part_failed(three) || part_failed(after))) failed = part_failed(three) ? three : after;
  }
  if (!failed) return false;
  struct part error = {.reply = failed->reply};
  const struct part success = {.next = &error, .reply = {.data = (uint8_t *)"+", .len = 1}};
  return merge_failure(c, changes ? &success : &error, changes);
}

/* Returns false if a slot was covered twice. */
static bool take_round(struct request *q, struct slot_set *rest) {
  bool is_exact = true;
  for (const struct part *three = q->parts; three; three = three->next->next->next) {
    struct slot_set served;
    fan_out_served(three, &served);
    is_exact &= slot_set_count(&served) > 0;
    q->attempts.maybe_done |= q->attempts.changes && !part_failed(three->next);
    for (size_t i = 0; i < sizeof served.bits; i++) {
      is_exact &= !(served.bits[i] & ~rest->bits[i]);
      rest->bits[i] &= (uint8_t)~served.bits[i];
    }
  }
  return is_exact;
}

static void drop_served_parts(struct client *c, struct part **link) {
  for (size_t i = 0; *link; i++) {
    struct part *p = *link;
    if (i % 3 == 1) {
      link = &p->next;
      continue;
    }
    *link = p->next;
    p->next = NULL;
    parts_free(c, &p);
  }
}

/* Returns false, and sends nothing, if one of the slots has no owner. */
static bool send_to_owners(struct client *c, struct request *q, const struct slot_set *slots) {
  const struct shard_table *t = table_of(c);
  bool is_needed[NO_SHARD + 1] = {0};
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++) is_needed[t->owner[slot]] |= slot_set_has(slots, slot);
  if (is_needed[NO_SHARD]) return false;
  struct part **end = &q->parts;
  for (uint8_t i = 0; i < t->count; i++)
    if (is_needed[i]) end = fan_out_send(c, end, i, first_request_bytes(c));
  return true;
}

/* A read is repeated until one round has covered each slot exactly once. A flush is repeated only for the rest. */
bool fan_out_to_slots(struct client *c, struct request *q) {
  struct coverage *coverage = c->front->coverage ? c->front->coverage : fan_out_begin(c);
  if (!coverage) return false;
  if (q->parts) {
    const bool is_exact = take_round(q, &coverage->rest);
    if (fan_out_failure(c, q->parts, q->attempts.maybe_done)) return true;
    if (!slot_set_count(&coverage->rest) && (is_exact || q->attempts.changes)) {
      drop_served_parts(c, &q->parts);
      if (q->attempts.changes)
        front_check(c, resp_simple(&c->front->reply, "OK"));
      else
        merge_replies(c, q->parts, q->plan.how);
      return true;
    }
    if (!q->attempts.changes) memset(&coverage->rest, 0xff, sizeof coverage->rest);
    parts_free(c, &q->parts);
    front_pause(c);
  }
  if (fan_out_is_late(c)) return true;
  if (!fan_out_waits(c) && !send_to_owners(c, q, &coverage->rest)) front_pause(c);
  return false;
}
