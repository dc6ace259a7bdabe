/* Clients that send commands and do not read the replies.
 *
 * Back-pressure (conn.c) suits a client that reads: its commands wait until the socket has taken the earlier replies.
 * But many client libraries send a whole pipeline before they read anything, and would wait for the server while the
 * server waits for them. So a timer checks each connection whose commands wait for the client:
 *
 *   the socket has taken bytes since the last check   back-pressure goes on
 *   it has not                                        commands run, and their replies are buffered
 *   nothing more can be buffered for memory_wait_ms   the connection is closed, with a log line
 *
 * One connection may buffer half of --client-memory. Nothing is buffered while three quarters of it are in use, which
 * leaves the rest to clients that do read. Everything here runs in the connection's loop.
 */
#include <sys/ioctl.h>

#include "replication/server/resp/conn.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/server_state.h"

#define CHECK_MS 20u

static size_t unsent_bytes(const struct conn *c) {
  return c->output.buf.len + c->output.sending + c->queue.bytes;
}

static size_t connection_limit(const struct conn *c) {
  return c->s->memory.limit / 2;
}

static bool has_memory(const struct conn *c) {
  const struct budget *all = &c->s->memory;
  return unsent_bytes(c) < connection_limit(c) && all->used < all->limit / 4 * 3;
}

bool unread_may_buffer(const struct conn *c) {
  return c->output.unread.stopped && has_memory(c);
}

void unread_progress(struct conn *c) {
  c->output.unread.stopped = false;
  c->output.unread.queued = 0;
  c->output.unread.full_since_ns = 0;
}

void unread_forget(struct conn *c) {
  if (c->output.unread.watched) LIST_REMOVE(c, output.unread.link);
  c->output.unread.watched = false;
  c->output.unread.full_since_ns = 0;
}

/* A command that waits for memory counts, too: every command of the pipeline would wait for it in turn. So do buffered
 * replies with no command waiting, because other clients may need their memory. The login timeout limits a client that
 * has not logged in. */
static bool waits_for_client(const struct conn *c) {
  const bool command_waits =
      (c->output.stalled && c->input.buf.len > c->input.used) || c->blocking.reason == BLOCK_MEMORY;
  return c->output.sending && !c->needs_login && (command_waits || c->output.buffered.head);
}

/* Bytes that libuv and the kernel hold for the client. This shows a slow reader's progress long before a write
 * completes, because the kernel asks for more only when much of its buffer is free. */
static size_t socket_queue(const struct conn *c) {
  uv_os_fd_t fd;
  int in_kernel = 0;
  if (uv_fileno((const uv_handle_t *)&c->tcp, &fd) || ioctl(fd, TIOCOUTQ, &in_kernel)) in_kernel = 0;
  return uv_stream_get_write_queue_size((const uv_stream_t *)&c->tcp) + (size_t)in_kernel;
}

static void close_over_limit(struct conn *c) {
  const struct budget *all = &c->s->memory;
  server_log(c->s, DW_LOG_WARN,
             "RESP: closed the connection of %s: the client has not read %zu bytes of replies, and no more can be "
             "buffered (limit for one connection: %zu bytes; all clients together use %zu of %zu bytes). Send shorter "
             "pipelines, or raise --client-memory",
             c->peer, unsent_bytes(c), connection_limit(c), (size_t)all->used, (size_t)all->limit);
  conn_drop(c);
}

static void check(struct conn *c, uint64_t now_ns) {
  if (!waits_for_client(c)) {
    unread_forget(c);
    return;
  }
  const size_t queued = 1 + socket_queue(c);
  if (queued != c->output.unread.queued) {
    unread_progress(c);
    c->output.unread.queued = queued;
    return;
  }
  c->output.unread.stopped = true;
  if (c->blocking.reason != BLOCK_MEMORY && has_memory(c)) {
    c->output.unread.full_since_ns = 0;
    if (c->output.stalled) conn_dirty(c); /* flush_dirty buffers the replies and runs more commands */
  } else if (!c->output.unread.full_since_ns) {
    c->output.unread.full_since_ns = now_ns;
  } else if (now_ns - c->output.unread.full_since_ns >= c->s->opt.memory_wait_ms * 1000000ull) {
    close_over_limit(c);
  }
}

static void check_all(uv_timer_t *timer) {
  struct resp_loop *l = timer->data;
  const uint64_t now_ns = server_now_ns();
  for (struct conn *c = LIST_FIRST(&l->unread), *next; c; c = next) {
    next = LIST_NEXT(c, output.unread.link);
    check(c, now_ns);
  }
  if (LIST_EMPTY(&l->unread)) uv_timer_stop(timer);
}

void unread_watch(struct conn *c) {
  struct resp_loop *l = c->l;
  if (c->output.unread.watched || !waits_for_client(c)) return;
  c->output.unread.watched = true;
  LIST_INSERT_HEAD(&l->unread, c, output.unread.link);
  if (!uv_is_active((uv_handle_t *)&l->unread_timer)) uv_timer_start(&l->unread_timer, check_all, CHECK_MS, CHECK_MS);
}
