/* How a connection uses the memory budget that all connections share (memory_budget.h).
 *
 * A connection asks before it allocates a large amount. For a reply, it asks for the size of the value before
 * copying it. For input, it asks for the announced length of an argument before reading it, so a command with one
 * large value can always be finished once it has started.
 *
 * If the request is denied, reads and incoming commands wait for at most memory_wait_ms, and the loop's timer tries
 * again. EXEC does not wait. While it waits, the connection takes no more memory: a partial reply is discarded and
 * built again later, and no more of an incoming command is read.
 *
 * When the time is up, or immediately if the request can never be met, the command is refused with -OOM. If it had
 * partly arrived, that part is freed for the other waiting connections, and the rest is discarded as it arrives. So
 * no connection waits forever, even if partial commands hold the whole budget and none of them can continue. */
#include "replication/server/resp/conn_memory.h"

#include <stdlib.h>
#include <sys/mman.h>

#include "replication/server/resp/conn.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/memory_budget.h"
#include "replication/server/resp/pubsub/channels.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

/* Returns the memory that the connection holds, not counting the buffer `without`. */
static size_t size_of(const struct conn *c, const struct buf *without) {
  return (without == &c->input.buf ? 0 : greatest(c->input.buf.cap, c->input.reserved)) +
         (without == &c->output.buf ? 0 : c->output.buf.cap) + c->output.sending + c->output.encrypted.cap +
         c->queue.bytes + c->memory.for_worker + c->prefetch.bytes +
         (without == &c->txn.commands ? 0 : c->txn.commands.cap) +
         (c->pubsub.subscriber ? subscriber_bytes(c->pubsub.subscriber) : 0);
}

void memory_update(struct conn *c) {
  budget_update(&c->s->memory, &c->memory.held, size_of(c, NULL));
}

size_t soft_limit(const struct conn *c, size_t usual) {
  if (c->needs_login) return PREAUTH_COMMAND_BYTES / 4;
  return budget_is_used_up(&c->s->memory) ? BUDGET_FREE / 2 : usual;
}

static int ask(struct conn *c, size_t wanted) {
  struct budget *b = &c->s->memory;
  c->memory.wanted = 0;
  if (budget_ask(b, &c->memory.held, wanted, BUDGET_KEEP_ALL)) return DW_OK;
  if (wanted > b->limit) {
    dw_fail(DW_NO_MEMORY,
            "this client would need %zu bytes for commands and replies, but the limit for all clients together "
            "is %zu (--client-memory). Send or request less data at once, or raise the limit",
            wanted, b->limit);
    return dw_fail_reason(DW_NO_MEMORY, REASON_CLIENT_MEMORY);
  }
  c->memory.wanted = wanted;
  return dw_fail(DW_NO_MEMORY,
                 "not enough client memory: the commands and replies of all clients use %zu of %zu bytes "
                 "(--client-memory). Try again later, or raise the limit",
                 atomic_load(&b->used), b->limit);
}

int memory_reserve(struct conn *c, struct buf *into, size_t n) {
  if (n <= into->cap - into->len) return DW_OK;
  int rc = ask(c, size_of(c, into) + into->len + n);
  if (rc || into->cap || n < IN_CHUNK) return rc;
  into->data = malloc(n + 64); /* usually nothing else follows, so allocate no spare capacity */
  if (!into->data) return dw_fail_nomem(n);
  into->cap = n + 64;
  return DW_OK;
}

int memory_reserve_for_worker(struct conn *c, size_t n) {
  c->memory.for_worker = 0;
  int rc = ask(c, size_of(c, NULL) + n);
  if (rc == DW_OK) c->memory.for_worker = n;
  return rc;
}

/* ---- returning memory to the OS ------------------------------------------------------------------ */

#define PAGE ((uintptr_t)2 << 20) /* a huge page; releasing part of one costs more than it saves */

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
  memory_update(c);
  poll_begin(c, BLOCK_MEMORY);
  return true;
}

/* Reserves the memory here, because a retry that fails has read the value from the store for nothing. */
bool memory_wait_over(struct conn *c, uint64_t now_ns) {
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

/* Returns the input buffer's next size: the reserved size, or 1.5 times the current one. Reserved pages use memory
 * only once they are filled. Growing in steps would move the pages repeatedly, which takes about 100 ms. */
static size_t next_size(const struct conn *c) {
  const size_t need = c->input.buf.len + IN_CHUNK;
  return c->input.buf.cap >= need    ? c->input.buf.cap
         : c->input.reserved >= need ? c->input.reserved
                                     : greatest(need, c->input.buf.cap + c->input.buf.cap / 2);
}

int memory_for_input(struct conn *c) {
  const struct resp_parser *p = &c->input.parser;
  if (c->input.buf.len - c->input.used <= IN_CHUNK && (p->expect <= 0 || p->bulk <= (int64_t)IN_CHUNK)) return DW_OK;
  if (c->input.used) { /* make the buffer start with the current command */
    buf_consume(&c->input.buf, c->input.used);
    c->input.used = 0;
  }
  size_t wanted = next_size(c);
  if (p->expect > 0 && p->bulk >= 0) wanted = greatest(wanted, p->pos + (size_t)p->bulk + 2 + IN_CHUNK);
  if (wanted <= greatest(c->input.buf.cap, c->input.reserved)) return DW_OK;
  int rc = ask(c, size_of(c, &c->input.buf) + wanted);
  if (rc == DW_OK) c->input.reserved = wanted;
  return rc;
}

bool memory_for_input_or_yield(struct conn *c) {
  return c->memory.wanted && budget_ask(&c->s->memory, &c->memory.held, c->memory.wanted, size_of(c, &c->input.buf)) &&
         memory_for_input(c) == DW_OK;
}

int input_grow(struct conn *c) {
  if (c->needs_login && c->input.used) {
    buf_consume(&c->input.buf, c->input.used);
    c->input.used = 0;
  }
  size_t size = c->needs_login ? greatest(c->input.buf.cap, PREAUTH_COMMAND_BYTES) : next_size(c);
  if (size == c->input.buf.cap) return DW_OK;
  uint8_t *grown = realloc(c->input.buf.data, size);
  if (!grown) return dw_fail_nomem(size);
  c->input.buf.data = grown;
  c->input.buf.cap = size;
  large_pages(grown + c->input.buf.len, size - c->input.buf.len);
  return DW_OK;
}
