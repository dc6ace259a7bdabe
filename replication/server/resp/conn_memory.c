/* Memory of all connections together: memory_budget.h has the figures, here is what a connection makes of them.
 *
 * Whoever needs much asks first: for a reply with the value's size, before the value is copied; for input with the
 * length that an argument announces, before it is read (so a command with one large value that has begun can always be
 * finished).
 *
 * Who gets a no waits, as reads and commands that are arriving do (EXEC does not), for memory_wait_ms at the most. The
 * loop's timer looks again. Meanwhile nothing is held of what was begun: a reply is given up and made anew, a command
 * is not read on.
 *
 * When that time is over, or at once if it could never be served, a command is refused with -OOM. Of one that had come
 * in part, what is there is let go, which makes room for the others that wait, and the rest is dropped as it comes;
 * so nobody waits for ever, not even if all the room is taken by commands that have come in part and none of them can
 * go on.
 */
#include "replication/server/resp/conn_memory.h"

#include <stdlib.h>
#include <sys/mman.h>

#include "replication/server/resp/conn.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/memory_budget.h"
#include "replication/server/resp/pubsub/channels.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/status.h"

static size_t more(size_t a, size_t b) {
  return a > b ? a : b;
}

/* All that it holds but `without`. */
static size_t size_of(const struct conn *c, const struct buf *without) {
  return (without == &c->input.buf ? 0 : more(c->input.buf.cap, c->input.reserved)) +
         (without == &c->output.buf ? 0 : c->output.buf.cap) + c->output.sending + c->output.encrypted.cap +
         c->queue.bytes + c->memory.for_worker + (without == &c->txn.commands ? 0 : c->txn.commands.cap) +
         (c->pubsub.subscriber ? subscriber_bytes(c->pubsub.subscriber) : 0);
}

void memory_settle(struct conn *c) {
  budget_settle(&c->s->memory, &c->memory.held, size_of(c, NULL));
}

size_t soft_limit(const struct conn *c, size_t usual) {
  if (c->unknown) return UNKNOWN_BYTES / 4;
  return budget_is_used_up(&c->s->memory) ? BUDGET_FREE / 2 : usual;
}

static int ask(struct conn *c, size_t wanted) {
  struct budget *b = &c->s->memory;
  c->memory.wanted = 0;
  if (budget_ask(b, &c->memory.held, wanted, BUDGET_KEEP_ALL)) return DW_OK;
  if (wanted > b->limit)
    return dw_fail(DW_NO_MEMORY, "%zu bytes for one client are more than all may hold together: %zu (--client-memory)",
                   wanted, b->limit);
  c->memory.wanted = wanted;
  return dw_fail(DW_NO_MEMORY,
                 "commands and replies of all clients hold %zu of %zu bytes (--client-memory): try again later",
                 atomic_load(&b->used), b->limit);
}

int memory_room(struct conn *c, struct buf *into, size_t n) {
  if (n <= into->cap - into->len) return DW_OK;
  int rc = ask(c, size_of(c, into) + into->len + n);
  if (rc || into->cap || n < IN_CHUNK) return rc;
  into->data = malloc(n + 64); /* as a rule it is all there will be, so no more than that */
  if (!into->data) return dw_fail_nomem(n);
  into->cap = n + 64;
  return DW_OK;
}

int memory_room_elsewhere(struct conn *c, size_t n) {
  c->memory.for_worker = 0;
  int rc = ask(c, size_of(c, NULL) + n);
  if (rc == DW_OK) c->memory.for_worker = n;
  return rc;
}

/* ---- giving back --------------------------------------------------------------------------------- */

#define PAGE ((uintptr_t)2 << 20) /* a large one: to give back a part of it costs more than it brings */

static size_t give_back_pages(uintptr_t from, uintptr_t to) {
  return from < to && madvise((void *)from, to - from, MADV_DONTNEED) == 0 ? to - from : 0;
}

size_t memory_give_back(const void *p, size_t n) {
  return give_back_pages(((uintptr_t)p + PAGE - 1) / PAGE * PAGE, ((uintptr_t)p + n) / PAGE * PAGE);
}

void memory_sent(const struct buf *b, size_t from, size_t to) {
  const uintptr_t at = (uintptr_t)b->data, first = (at + from) / PAGE * PAGE;
  if (b->len > 4 * PAGE && first >= at) give_back_pages(first, (at + to) / PAGE * PAGE);
}

/* ---- waiting ------------------------------------------------------------------------------------- */

void memory_shrink(struct buf *b) {
  if (!b->len) buf_free(b);
  uint8_t *less = b->len && b->cap - b->len > IN_CHUNK ? realloc(b->data, b->len) : NULL;
  if (!less) return;
  b->data = less;
  b->cap = b->len;
}

bool memory_later(struct conn *c, int rc) {
  if (rc != DW_NO_MEMORY || !c->memory.wanted || c->input.eof) return false;
  uint64_t now = server_now_ns();
  if (!c->memory.wait_until_ns) c->memory.wait_until_ns = now + c->s->opt.memory_wait_ms * 1000000ull;
  if (now >= c->memory.wait_until_ns) return false;
  memory_shrink(&c->output.buf);
  memory_settle(c);
  poll_begin(c, BLOCK_MEMORY);
  return true;
}

/* The room is taken here: what was asked for has to be read from the store once more. */
bool memory_there(struct conn *c, uint64_t now_ns) {
  return budget_ask(&c->s->memory, &c->memory.held, c->memory.wanted, BUDGET_KEEP_ALL) ||
         now_ns >= c->memory.wait_until_ns;
}

int memory_refuses(struct conn *c) {
  if (!c->memory.wait_until_ns || server_now_ns() < c->memory.wait_until_ns) return DW_OK;
  int rc = ask(c, c->memory.wanted);
  c->memory.wanted = 0;
  return rc;
}

/* ---- input ------------------------------------------------------------------------------------- */

/* How large the buffer gets next: what was asked for, or half as much again. Of what was asked for, memory is taken
 * only as it is filled; to grow towards it by and by would move pages again and again, which takes a tenth of a second.
 */
static size_t next_size(const struct conn *c) {
  const size_t need = c->input.buf.len + IN_CHUNK;
  return c->input.buf.cap >= need    ? c->input.buf.cap
         : c->input.reserved >= need ? c->input.reserved
                                     : more(need, c->input.buf.cap + c->input.buf.cap / 2);
}

int memory_for_input(struct conn *c) {
  const struct resp_parser *p = &c->input.parser;
  if (c->input.buf.len - c->input.used <= IN_CHUNK && (p->expect <= 0 || p->bulk <= (int64_t)IN_CHUNK)) return DW_OK;
  if (c->input.used) { /* so that it begins where the command does */
    buf_consume(&c->input.buf, c->input.used);
    c->input.used = 0;
  }
  size_t wanted = next_size(c);
  if (p->expect > 0 && p->bulk >= 0) wanted = more(wanted, p->pos + (size_t)p->bulk + 2 + IN_CHUNK);
  if (wanted <= more(c->input.buf.cap, c->input.reserved)) return DW_OK;
  int rc = ask(c, size_of(c, &c->input.buf) + wanted);
  if (rc == DW_OK) c->input.reserved = wanted;
  return rc;
}

bool memory_for_input_or_yield(struct conn *c) {
  return c->memory.wanted && budget_ask(&c->s->memory, &c->memory.held, c->memory.wanted, size_of(c, &c->input.buf)) &&
         memory_for_input(c) == DW_OK;
}

int input_grow(struct conn *c) {
  if (c->unknown && c->input.used) {
    buf_consume(&c->input.buf, c->input.used);
    c->input.used = 0;
  }
  size_t size = c->unknown ? more(c->input.buf.cap, UNKNOWN_BYTES) : next_size(c);
  if (size == c->input.buf.cap) return DW_OK;
  uint8_t *grown = realloc(c->input.buf.data, size);
  if (!grown) return dw_fail_nomem(size);
  c->input.buf.data = grown;
  c->input.buf.cap = size;
  large_pages(grown + c->input.buf.len, size - c->input.buf.len);
  return DW_OK;
}
