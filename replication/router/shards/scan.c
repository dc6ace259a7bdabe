/* Scans one shard after the other, until each slot has been served by one shard during all of that shard's pages. The
 * progress does not fit into a cursor, so the router keeps it in a set-associative cache. */
#include <stdio.h>
#include <stdlib.h>
#include <uv.h>

#include "replication/client/request.h"
#include "replication/router/shards/parts.h"
#include "replication/server/resp/data_commands/numbers.h"

#define SCANS 4096u
#define WAYS 16u
#define CURSOR_MIN (1ull << 52) /* cursors stay below twice this, because some clients store them as a double */

struct shard_scans {
  uint64_t seed, pages;
  struct {
    uint64_t cursor;
    uint64_t rank; /* the lowest is replaced first; 0: the scan has moved on */
  } names[SCANS];
  struct coverage states[SCANS];
};

static size_t first_way(uint64_t cursor) {
  return cursor % (SCANS / WAYS) * WAYS;
}

/* Returns the index, or SCANS. */
static size_t find_scan(const struct shard_scans *s, uint64_t cursor) {
  for (size_t i = first_way(cursor); s && cursor && i < first_way(cursor) + WAYS; i++)
    if (s->names[i].cursor == cursor) return i;
  return SCANS;
}

/* Returns the next cursor, or 0 if there is no memory. */
static uint64_t save_scan(struct shard_table *t, const struct coverage *state) {
  if (!t->scans && (t->scans = calloc(1, sizeof *t->scans)))
    (void)uv_random(NULL, NULL, &t->scans->seed, sizeof t->scans->seed, 0, NULL);
  struct shard_scans *s = t->scans;
  if (!s) return 0;
  const uint64_t number = s->seed + ++s->pages, cursor = CURSOR_MIN + hash64(&number, sizeof number) % CURSOR_MIN;
  size_t victim = first_way(cursor);
  for (size_t i = victim; i < first_way(cursor) + WAYS; i++)
    if (s->names[i].rank < s->names[victim].rank) victim = i;
  s->names[victim].cursor = cursor;
  s->names[victim].rank = s->pages;
  s->states[victim] = *state;
  return cursor;
}

/* Returns false if front.reply has an error. A scan from before the cluster became a shard starts over. */
static bool load_scan(struct client *c, struct request *q, struct coverage *state) {
  const struct shard_scans *s = table_of(c)->scans;
  struct cmd cmd;
  if (!front_parse(c, first_request_bytes(c), &cmd)) return false;
  if (!cmd_cursor(&cmd, 1, &q->cursor)) {
    front_check(c, resp_error(&c->front->reply, INVALID_CURSOR));
    return false;
  }
  const size_t index = find_scan(s, q->cursor);
  if (index < SCANS) *state = s->states[index];
  if (index < SCANS || !q->cursor || scan_positions_has(&c->router->scans, q->cursor)) return true;
  front_check(c, resp_error(&c->front->reply, "ERR invalid cursor: it is too old, or from another router. A scan of "
                                              "shards must stay with one router"));
  return false;
}

/* Returns false if none of the remaining slots has an owner. */
static bool send_page(struct client *c, struct request *q, struct coverage *state) {
  const struct shard_table *t = table_of(c);
  bool may_continue = false;
  for (unsigned slot = 0; state->cursor && !may_continue && slot < SLOT_COUNT; slot++)
    may_continue = slot_set_has(&state->pass, slot) && t->owner[slot] == state->shard;
  if (!may_continue) {
    state->cursor = 0;
    state->pass = state->rest;
    state->shard = NO_SHARD;
    for (unsigned slot = 0; state->shard == NO_SHARD && slot < SLOT_COUNT; slot++)
      if (slot_set_has(&state->rest, slot)) state->shard = t->owner[slot];
  }
  struct cmd cmd;
  if (state->shard == NO_SHARD || !front_parse(c, first_request_bytes(c), &cmd)) return false;
  char cursor[24];
  struct buf command = {0};
  cmd.argl[1] = (size_t)snprintf(cursor, sizeof cursor, "%llu", (unsigned long long)state->cursor);
  cmd.argv[1] = (const uint8_t *)cursor;
  if (resp_command_append(&command, cmd.argc, (const void *const *)cmd.argv, cmd.argl))
    client_end(c, NULL);
  else
    fan_out_send(c, &q->parts, state->shard, (struct slice){command.data, command.len});
  buf_free(&command);
  return true;
}

/* The reply is an array of the cursor and of an array of keys. Appends those keys that are in the slots. */
static int read_page(const struct buf *page, const struct slot_set *slots, uint64_t *cursor, struct buf *keys,
                     size_t *count) {
  struct reply_header h;
  int rc = DW_OK;
  for (size_t at = 0, values = 0; rc == DW_OK && at < page->len; at += h.size + h.body, values++) {
    if ((rc = reply_header_parse(&node_replies, page->data + at, page->len - at, &h))) return rc;
    if (h.kind != '$') continue;
    const uint8_t *text = page->data + at + h.size;
    if (values == 1 && !cmd_cursor(&(struct cmd){1, &text, (size_t[]){h.body - 2}}, 0, cursor)) return DW_CORRUPT;
    if (values == 1 || !slot_set_has(slots, key_slot(text, h.body - 2))) continue;
    rc = buf_append(keys, page->data + at, h.size + h.body);
    ++*count;
  }
  return rc;
}

static void answer_page(struct client *c, const struct request *q, struct coverage *state) {
  struct shard_table *t = table_of(c);
  struct buf keys = {0}, *out = &c->front->reply;
  size_t count = 0;
  int rc = read_page(&q->parts->next->reply, &state->pass, &state->cursor, &keys, &count);
  for (size_t i = 0; !state->cursor && i < sizeof state->rest.bits; i++)
    state->rest.bits[i] &= (uint8_t)~state->pass.bits[i];
  const bool is_complete = !slot_set_count(&state->rest);
  const uint64_t cursor = is_complete ? 0 : save_scan(t, state);
  const size_t previous = find_scan(t->scans, q->cursor);
  if (previous < SCANS) t->scans->names[previous].rank = 0; /* it stays for a client that asks again */
  char text[24];
  snprintf(text, sizeof text, "%llu", (unsigned long long)cursor);
  if (rc || (!is_complete && !cursor) || resp_array(out, 2) || resp_bulk_str(out, text) || resp_array(out, count) ||
      (count && buf_append(out, keys.data, keys.len)))
    out->len = 0;
  buf_free(&keys);
}

/* Returns false if the page must be asked for again. */
static bool take_page(struct client *c, const struct request *q, struct coverage *state) {
  struct slot_set served;
  fan_out_served(q->parts, &served);
  for (size_t i = 0; i < sizeof served.bits; i++) served.bits[i] &= state->pass.bits[i];
  if (!slot_set_count(&served)) return false;
  state->pass = served;
  answer_page(c, q, state);
  return true;
}

bool scan_continue(struct client *c, struct request *q) {
  struct coverage *state = c->front->coverage;
  if (!state && (!(state = fan_out_begin(c)) || !load_scan(c, q, state))) return true;
  if (q->parts) {
    if (fan_out_failure(c, q->parts, false) || take_page(c, q, state)) return true;
    parts_free(c, &q->parts);
    front_pause(c);
  }
  if (fan_out_is_late(c)) return true;
  if (!fan_out_waits(c) && !send_page(c, q, state)) front_pause(c);
  return false;
}
