/* Sends each part to the owner of its slot, and keeps the parts of one slot in order. See parts.h. */
#include "replication/router/shards/parts.h"

#include <stdlib.h>

#define IN_DOUBT "INDOUBT the write may have taken effect; its retry failed: "

struct part *part_add(struct client *c, size_t request, struct part **link, int slot) {
  struct part *p = *link = malloc(sizeof *p);
  if (!p) {
    client_end(c, NULL);
    return NULL;
  }
  *p = (struct part){.request = request, .slot = slot, .shard = table_of(c)->home, .commands = 1};
  part_count_memory(c, p);
  return p;
}

void part_count_memory(struct client *c, struct part *p) {
  const size_t bytes = sizeof *p + p->command.cap + p->reply.cap;
  c->front->memory += bytes - p->memory;
  p->memory = bytes;
}

void parts_free(struct client *c, struct part **list) {
  for (struct part *p; (p = *list);) {
    *list = p->next;
    c->front->memory -= p->memory;
    buf_free(&p->command);
    buf_free(&p->reply);
    free(p);
  }
}

size_t front_parse(struct client *c, struct slice bytes, struct cmd *cmd) {
  struct resp_parser *parser = &c->front->parser;
  const char *error;
  size_t size;
  if (resp_parse(parser, bytes.data, bytes.n, &size, &error) == RESP_COMMAND &&
      !client_words(c, parser, bytes.data, cmd))
    return size;
  client_end(c, NULL);
  return 0;
}

void front_pause(struct client *c) {
  struct front *f = c->front;
  shard_table_refresh(table_of(c));
  if (c->router->v.now_ms >= f->not_before_ms) f->not_before_ms = c->router->v.now_ms + retry_pause_ms(f->pauses++);
}

void part_hold(struct client *c, struct part *p) {
  p->state = PART_WAITS;
  if (!p->held_ms) p->held_ms = c->router->v.now_ms;
  slot_set_add(&c->front->held, (unsigned)p->slot);
  c->front->holds = true;
}

void part_start(struct client *c, struct part *p, struct slice request) {
  const uint8_t shard = p->slot == NO_SLOT ? p->shard : table_of(c)->owner[p->slot];
  if (p->slot != NO_SLOT && (shard == NO_SHARD || slot_set_has(&c->front->held, (unsigned)p->slot)))
    part_hold(c, p);
  else
    lane_send(c, shard, p, request);
}

void part_fail(struct client *c, struct part *p, const char *error) {
  p->reply.len = 0;
  front_check(c, resp_error(&p->reply, "%s%s", p->attempts.maybe_done ? IN_DOUBT : "", error));
  part_count_memory(c, p);
  c->router->v.in_doubt += p->attempts.maybe_done;
  p->state = PART_DONE;
  client_wake(c);
}

/* A later part can succeed only if the slot has left the shard and returned while both were in flight. */
void parts_fail_overtaken(struct client *c, const struct part *later) {
  const bool changes = request_at(c, later->request)->attempts.changes;
  for (size_t i = c->head; i < later->request; i++)
    for (struct part *p = request_at(c, i)->parts; p; p = p->next)
      if (p->state == PART_WAITS && p->slot == later->slot && (changes || request_at(c, i)->attempts.changes))
        part_fail(c, p, "TRYAGAIN nothing was done: the slot was moving, and a later command has already run");
}

/* Finds the slots that have a part in a lane. Those for which that is the wrong lane are held. */
static void find_busy_slots(struct client *c, struct slot_set *busy) {
  for (size_t i = c->head; i < c->sent; i++)
    for (const struct part *p = request_at(c, i)->parts; p; p = p->next) {
      if (p->state != PART_SENT || p->slot == NO_SLOT) continue;
      slot_set_add(busy, (unsigned)p->slot);
      if (table_of(c)->owner[p->slot] == p->shard) continue;
      slot_set_add(&c->front->held, (unsigned)p->slot);
      c->front->holds = true;
    }
}

void parts_review(struct client *c) {
  struct front *f = c->front;
  struct router *r = c->router;
  const bool is_due = r->v.now_ms >= f->not_before_ms;
  struct slot_set busy = {0};
  bool lacks_owner = false;
  f->held = busy;
  f->holds = false;
  find_busy_slots(c, &busy);
  for (size_t i = c->head, at = c->head_at; i < c->sent; at += request_at(c, i++)->size)
    for (struct part *p = request_at(c, i)->parts; p && !c->closing; p = p->next) {
      if (p->state != PART_WAITS) continue;
      const uint8_t owner = table_of(c)->owner[p->slot];
      if (r->v.now_ms - p->held_ms >= r->opt.timeout_ms) {
        r->v.timeouts++;
        part_fail(c, p,
                  p->attempts.maybe_done ? "no shard served the slot in time"
                                         : "TIMEOUT certainly not done: no shard served the slot in time");
      } else if (is_due && owner != NO_SHARD && !slot_set_has(&busy, (unsigned)p->slot)) {
        lane_send(c, owner, p, (struct slice){c->wire.in.data + at, request_at(c, i)->size});
      } else {
        lacks_owner |= owner == NO_SHARD;
        part_hold(c, p);
      }
    }
  if (lacks_owner && is_due) front_pause(c);
}
