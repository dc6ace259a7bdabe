/* The front answers MULTI and the queued commands itself, because only their keys tell which shard must run them. At
 * EXEC, the whole transaction becomes one part. */
#include "replication/router/shards/parts.h"
#include "replication/server/resp/exec/refused_multi.h"

static bool answer(struct client *c, const char *line) {
  front_check(c, buf_append(&c->front->reply, line, strlen(line)));
  return true;
}

static const char *nil_array(const struct client *c) {
  return c->resp3 ? "_\r\n" : "*-1\r\n";
}

static bool refuse_cross_slot(struct client *c) {
  front_check(c, plan_explain(REFUSE_CROSS_SLOT, NULL, &c->front->reply));
  return true;
}

static void stop_watching(struct client *c) {
  static const uint8_t unwatch[] = "*1\r\n$7\r\nUNWATCH\r\n";
  struct front *f = c->front;
  const struct client *lane = f->watch.shard == NO_SHARD ? NULL : f->lanes[f->watch.shard];
  struct part *p;
  if (lane && lane->parsed.watching && part_add(c, 0, &p, NO_SLOT)) {
    p->is_orphan = true;
    lane_send(c, f->watch.shard, p, (struct slice){unwatch, sizeof unwatch - 1});
  }
  f->watch.shard = NO_SHARD;
}

void transaction_settle(struct client *c) {
  if (c->watching) return;
  stop_watching(c);
  c->front->watch.slot = NO_SLOT;
  c->front->watch.has_failed = false;
}

void transaction_follow_watch(struct client *c, uint8_t shard, struct part *p) {
  struct front *f = c->front;
  const enum effect effect = request_at(c, p->request)->effect;
  if (effect != WATCHES && (effect != EXECUTES || !c->watching)) return;
  /* A shard that has redirected a command of the transaction no longer watches its keys. */
  if (shard != f->watch.shard || p->sent_ms) {
    c->watch_lost |= c->watching;
    stop_watching(c);
  }
  if (effect == WATCHES) {
    f->watch.shard = shard;
  } else if (p->attempts.maybe_done && c->watch_lost) {
    part_fail(c, p, "the slot of the watched keys has moved");
  } else if (c->watch_lost) {
    p->reply.len = 0;
    front_check(c, buf_append(&p->reply, nil_array(c), strlen(nil_array(c))));
    p->state = PART_DONE;
  }
}

static bool start_watch(struct client *c, const struct request *q) {
  struct front *f = c->front;
  if (f->watch.slot == NO_SLOT) f->watch.slot = q->plan.slot;
  if (f->watch.slot == q->plan.slot) return false;
  f->watch.has_failed = true;
  return refuse_cross_slot(c);
}

static bool start_exec(struct client *c, struct request *q) {
  struct front *f = c->front;
  int slot = f->watch.slot;
  struct cmd cmd;
  if (c->multi_aborted) return answer(c, "-" FAILED_QUEUEING_ENDS "\r\n");
  if (f->watch.has_failed)
    return answer(c, "-" EXEC_ABORTED " an earlier WATCH failed, so its keys were not being watched\r\n");
  for (size_t at = 0, size; at < c->multi.len; at += size) {
    if (!(size = front_parse(c, (struct slice){c->multi.data + at, c->multi.len - at}, &cmd))) return true;
    const struct shard_plan plan = plan_queued_command(&cmd);
    if (plan.kind == PLAN_REFUSE) { /* it was queued before the cluster became a shard */
      front_check(c, plan_explain(plan.how, &cmd, &f->reply));
      return true;
    }
    if (slot == NO_SLOT) slot = plan.slot;
    if (plan.slot != NO_SLOT && plan.slot != slot) return refuse_cross_slot(c);
  }
  static const char multi[] = "*1\r\n$5\r\nMULTI\r\n";
  const struct slice exec = first_request_bytes(c);
  struct part *p = part_add(c, c->head, &q->parts, slot);
  if (!p) return true;
  p->commands = c->multi_count + 1;
  return buf_append(&p->command, multi, sizeof multi - 1) ||
         (c->multi.len && buf_append(&p->command, c->multi.data, c->multi.len)) ||
         buf_append(&p->command, exec.data, exec.n);
}

/* Inside a transaction, only a nested MULTI and WATCH have no effect. */
static bool refuse_nested(struct client *c) {
  struct cmd cmd;
  if (!front_parse(c, first_request_bytes(c), &cmd)) return true;
  return answer(c, cmd_is(&cmd, 0, "multi") ? "-ERR MULTI calls can not be nested\r\n"
                                            : "-ERR WATCH inside MULTI is not allowed\r\n");
}

bool transaction_start(struct client *c, struct request *q) {
  switch (q->effect) {
  case OPENS_MULTI:
  case DISCARDS: return answer(c, "+OK\r\n");
  case QUEUES: return answer(c, "+QUEUED\r\n");
  case WATCHES: return start_watch(c, q);
  case EXECUTES: return start_exec(c, q);
  case NO_EFFECT: return c->multi_count && refuse_nested(c);
  default: return false;
  }
}
