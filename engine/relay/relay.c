/* See dabbawal_relay.h.
 *
 * The engine may call back after a relay has been closed. A callback's `arg` is therefore not a pointer: its high half
 * is the relay's number, and its low half is the tag of a write. fork_guard_lock guards all relays. */
#include <errno.h>
#include <poll.h>
#include <semaphore.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "dabbawal_relay.h"
#include "engine/core/cancel_guard.h"
#include "engine/txn/batch_plan.h"
#include "wal/base/process/fork_guard.h"
#include "wal/base/process/standard_fds.h"
#include "wal/base/status.h"

#define RETRY_MS 10

enum entry_kind { COMPLETION, LOG, ROLE, PRIMARY, MAY_FOLLOW, KEY, RESOLVER };

struct entry {
  struct entry *next;
  enum entry_kind kind;
};

/* It is allocated, and belongs to the queue. */
struct completion {
  struct entry entry; /* must be first */
  dw_completion result;
  struct dw_message message;
  struct plan_result plan;
};

/* It is on the stack of the engine's thread, which waits for `done`. */
struct call {
  struct entry entry; /* must be first */
  const void *input;
  void *output;
  size_t number, *length;
  int result;
  sem_t done;
};

struct relay {
  struct relay *next;
  uint32_t id;
  unsigned forks; /* fork_guard_count at the time of opening */
  int fd;
  dw_callbacks targets;
  struct entry *head, *tail;
};

static struct relay *relays;
static uint32_t last_id;
static _Thread_local bool is_program_thread;

static void *make_arg(uint32_t id, uint32_t tag) {
  return (void *)(uintptr_t)((uint64_t)id << 32 | tag);
}

static uint32_t id_of(const void *arg) {
  return (uint32_t)((uint64_t)(uintptr_t)arg >> 32);
}

/* ---- the queue; the lock is held ----------------------------------------------------------- */

/* Returns the link that points to the relay. It points to NULL if the relay is closed. */
static struct relay **find(const void *arg) {
  struct relay **link = &relays;
  while (*link && ((*link)->id != id_of(arg) || (*link)->forks != fork_guard_count)) link = &(*link)->next;
  return link;
}

static void push(struct relay *r, struct entry *entry) {
  if (!r->head) (void)eventfd_write(r->fd, 1);
  *(r->head ? &r->tail->next : &r->head) = entry;
  r->tail = entry;
}

static struct entry *pop(struct relay *r) {
  struct entry *entry = r->head;
  eventfd_t count;
  if (entry && !(r->head = entry->next)) (void)eventfd_read(r->fd, &count);
  return entry;
}

/* ---- the callbacks for the engine ---------------------------------------------------------- */

static void run(const dw_callbacks *to, struct call *c) {
  const enum entry_kind kind = c->entry.kind;
  if (kind == LOG && to->log) to->log(to->arg, (dw_log_level)c->number, c->input);
  if (kind == ROLE && to->on_role_change) to->on_role_change(to->arg, c->input);
  if (kind == PRIMARY && to->on_primary) to->on_primary(to->arg, c->input);
  if (kind == MAY_FOLLOW && to->may_follow) c->result = to->may_follow(to->arg, c->input);
  if (kind == KEY && to->key) c->result = to->key(to->arg, c->output, c->number, c->length);
  if (kind == RESOLVER && to->resolver) c->result = to->resolver(to->arg, c->input, c->output);
}

/* Returns the `result` that `c` came with if no function has run. */
static int forward(void *arg, struct call c) {
  sem_init(&c.done, 0, 0);
  fork_guard_lock();
  struct relay *r = *find(arg);
  const dw_callbacks targets = r ? r->targets : (dw_callbacks){0};
  const bool queued = r && !is_program_thread;
  if (queued) push(r, &c.entry);
  fork_guard_unlock();
  if (!queued) run(&targets, &c);
  while (queued && sem_wait(&c.done) && errno == EINTR) {
  }
  sem_destroy(&c.done);
  return c.result;
}

static void forward_log(void *arg, dw_log_level level, const char *line) {
  forward(arg, (struct call){.entry.kind = LOG, .input = line, .number = (size_t)level});
}

static void forward_role(void *arg, const dw_role_event *event) {
  forward(arg, (struct call){.entry.kind = ROLE, .input = event});
}

static void forward_primary(void *arg, const dw_primary *primary) {
  forward(arg, (struct call){.entry.kind = PRIMARY, .input = primary});
}

static int forward_may_follow(void *arg, const char *user) {
  return forward(arg, (struct call){.entry.kind = MAY_FOLLOW, .input = user});
}

static int forward_key(void *arg, char *text, size_t capacity, size_t *length) {
  return forward(
      arg,
      (struct call){.entry.kind = KEY, .output = text, .number = capacity, .length = length, .result = DW_NOT_FOUND});
}

static int forward_conflict(void *arg, const dw_merge_conflict *conflict, dw_merge_version *result) {
  return forward(arg,
                 (struct call){.entry.kind = RESOLVER, .input = conflict, .output = result, .result = DW_NOT_FOUND});
}

static void queue_completion(void *arg, int rc, dw_lsn lsn) {
  struct completion *c;
  while (!(c = malloc(sizeof *c))) poll(NULL, 0, RETRY_MS); /* the program would wait forever for a lost result */
  *c =
      (struct completion){{NULL, COMPLETION}, {(uint32_t)(uintptr_t)arg, rc, lsn}, dw_error_keep(), plan_result_last()};
  fork_guard_lock();
  struct relay *r = *find(arg);
  if (r) push(r, &c->entry);
  fork_guard_unlock();
  if (!r) free(c);
}

/* ---- the program's side -------------------------------------------------------------------- */

int dw_relay_open(const dw_callbacks *targets, dw_relay *out) {
  CANCEL_GUARD;
  if (!out) return dw_fail_null("dw_relay_open", "the output pointer");
  if (!id_of(make_arg(1, 0))) return dw_fail(DW_UNSUPPORTED, "a relay needs 64-bit pointers");
  struct relay *r = calloc(1, sizeof *r);
  if (!r) return dw_fail_nomem(sizeof *r);
  standard_fds_reserve();
  r->fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  const int rc = r->fd < 0 ? dw_fail_errno(errno, "cannot create the descriptor of a relay") : DW_OK;
  standard_fds_release();
  if (rc) {
    free(r);
    return rc;
  }
  if (targets) r->targets = *targets;
  is_program_thread = true;
  fork_guard_lock();
  do r->id = ++last_id;
  while (!r->id || *find(make_arg(r->id, 0))); /* the numbers may have wrapped around */
  r->forks = fork_guard_count;
  r->next = relays;
  relays = r;
  *out = (dw_relay){.callbacks = {forward_log, forward_role, forward_primary, forward_may_follow, forward_key,
                                  forward_conflict, make_arg(r->id, 0)},
                    .commit = queue_completion,
                    .fd = r->fd};
  fork_guard_unlock();
  return DW_OK;
}

void *dw_relay_tag(const dw_relay *relay, uint32_t tag) {
  return relay ? make_arg(id_of(relay->callbacks.arg), tag) : NULL;
}

int dw_relay_next(const dw_relay *relay, dw_completion *out) {
  CANCEL_GUARD;
  if (!relay || !out) return dw_fail_null("dw_relay_next", relay ? "the output pointer" : "the relay");
  for (;;) {
    fork_guard_lock();
    struct relay *r = *find(relay->callbacks.arg);
    const dw_callbacks targets = r ? r->targets : (dw_callbacks){0};
    struct entry *entry = r ? pop(r) : NULL;
    fork_guard_unlock();
    if (!r) return dw_fail_text(DW_CLOSED, "the relay is closed");
    if (!entry) return dw_fail_text(DW_WOULD_BLOCK, "the relay has nothing more to deliver");
    if (entry->kind == COMPLETION) {
      struct completion *c = (struct completion *)entry;
      *out = c->result;
      dw_fail_again(c->result.rc, &c->message);
      plan_result_publish(&c->plan);
      free(c);
      return DW_OK;
    }
    struct call *call = (struct call *)entry;
    run(&targets, call);
    sem_post(&call->done);
  }
}

void dw_relay_close(const dw_relay *relay) {
  CANCEL_GUARD;
  if (!relay) return;
  fork_guard_lock();
  struct relay **link = find(relay->callbacks.arg), *r = *link;
  if (r) *link = r->next;
  fork_guard_unlock();
  if (!r) return;
  for (struct entry *entry; (entry = pop(r));) {
    if (entry->kind == COMPLETION)
      free(entry);
    else
      sem_post(&((struct call *)entry)->done);
  }
  (void)eventfd_write(r->fd, 1);
  close(r->fd);
  free(r);
}
