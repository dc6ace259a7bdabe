/* See scripts.h. */
#include "replication/server/resp/exec/scripts.h"

#include <ctype.h>
#include <stdlib.h>

#include "engine/core/memory_plan.h"
#include "replication/server/resp/exec/script_cache.h"
#include "replication/server/resp/memory_budget.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/status.h"

#define IDLE_MAX 6u           /* one each for the log leader, four read workers and an event loop */
#define UNCOUNTED_BYTES 1024u /* a reply up to this size is not counted against the budget */

struct scripts {
  struct resp_server *server;
  pthread_mutex_t mu; /* guards all below */
  struct script_cache cache;
  struct vm *idle[IDLE_MAX];
  unsigned idle_count;
  LIST_HEAD(, script_run) running;
  uint64_t paused, kills;
  size_t answers, held; /* the bytes reserved with scripts_reserve_reply, and what the budget counts for them */
};

int scripts_create(struct resp_server *server, struct scripts **out) {
  struct scripts *s = *out = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  s->server = server;
  pthread_mutex_init(&s->mu, NULL);
  script_cache_init(&s->cache, engine_memory_plan(server->e)->script_cache);
  return DW_OK;
}

void scripts_forget(struct scripts *s) {
  pthread_mutex_lock(&s->mu);
  script_cache_clear(&s->cache);
  while (s->idle_count) vm_free(s->idle[--s->idle_count]);
  pthread_mutex_unlock(&s->mu);
}

void scripts_free(struct scripts *s) {
  if (!s) return;
  scripts_forget(s);
  pthread_mutex_destroy(&s->mu);
  free(s);
}

/* Looks up a SHA-1 in upper or lower case. The caller holds mu. */
static struct script *find(struct scripts *s, const uint8_t *given, size_t n) {
  char sha[SHA_DIGITS];
  if (n != SHA_DIGITS) return NULL;
  for (size_t i = 0; i < n; i++) sha[i] = (char)tolower(given[i]);
  return script_cache_get(&s->cache, sha);
}

bool scripts_know(struct scripts *s, const uint8_t *sha, size_t n) {
  pthread_mutex_lock(&s->mu);
  struct script *script = find(s, sha, n);
  const bool known = script != NULL;
  script_unref(script);
  pthread_mutex_unlock(&s->mu);
  return known;
}

int scripts_show(struct scripts *s, const uint8_t *sha, size_t n, struct buf *reply) {
  pthread_mutex_lock(&s->mu);
  struct script *script = find(s, sha, n);
  const int rc = script ? resp_bulk(reply, script->text, script->n) : DW_NOT_FOUND;
  script_unref(script);
  pthread_mutex_unlock(&s->mu);
  return rc;
}

bool scripts_kill(struct scripts *s) {
  pthread_mutex_lock(&s->mu);
  const bool any = !LIST_EMPTY(&s->running) || s->paused;
  s->kills++;
  for (struct script_run *r = LIST_FIRST(&s->running); r; r = LIST_NEXT(r, running))
    atomic_store(&r->task.killed, true);
  pthread_mutex_unlock(&s->mu);
  return any;
}

void scripts_end_pause(struct scripts *s, struct script_pause *pause) {
  pthread_mutex_lock(&s->mu);
  s->paused -= pause->active;
  pause->active = false;
  pthread_mutex_unlock(&s->mu);
}

int scripts_reserve_reply(struct scripts *s, size_t *held, size_t bytes) {
  if (bytes <= UNCOUNTED_BYTES) bytes = 0;
  if (bytes == *held) return DW_OK;
  pthread_mutex_lock(&s->mu);
  const size_t all = s->answers - *held + bytes;
  const bool fits = budget_ask(&s->server->memory, &s->held, all, BUDGET_KEEP_ALL);
  if (fits) {
    budget_update(&s->server->memory, &s->held, all);
    s->answers = all;
    *held = bytes;
  }
  pthread_mutex_unlock(&s->mu);
  return fits ? DW_OK
              : dw_fail(DW_NO_MEMORY,
                        "nothing was done: not enough client memory for the script's reply of %zu bytes. Try again "
                        "later, or raise --client-memory",
                        bytes);
}

/* ---- a first line such as "#!lua flags=no-writes" --------------------------------------------------- */

static bool refuse(const struct script_run *r, const char *what, const char *word) {
  resp_error(r->task.reply, "ERR %s%s", what, word);
  return false;
}

/* Only no-writes has an effect. The other flags concern Redis states that a node is never in. */
static bool take_flags(const struct script_run *r, char *list, bool *no_writes) {
  static const char *const known[] = {"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys",
                                      NULL};
  for (const char *flag; (flag = strtok_r(list, ",", &list));) {
    size_t i = 0;
    while (known[i] && strcmp(known[i], flag) != 0) i++;
    if (!known[i]) return refuse(r, "Unexpected flag in script shebang: ", flag);
    *no_writes |= i == 0;
  }
  return true;
}

/* Parses the shebang line and removes it from the body. False: it is invalid, and the error is in the reply. */
static bool take_shebang(struct script_run *r) {
  struct vm_task *t = &r->task;
  char line[256], *rest;
  bool no_writes = false;
  if (t->body_n < 2 || memcmp(t->body, "#!", 2) != 0) return true;
  const char *end = memccpy(line, t->body, '\n', t->body_n < sizeof line ? t->body_n : sizeof line);
  if (!end) return refuse(r, "Invalid script shebang", "");
  const size_t n = (size_t)(end - line) - 1; /* keep the newline, so that line numbers do not change */
  line[n] = 0;
  t->body += n;
  t->body_n -= n;
  char *word = strtok_r(line, " \t\r", &rest);
  if (strcmp(word, "#!lua") != 0) return refuse(r, "Unexpected engine in script shebang: ", word);
  while ((word = strtok_r(NULL, " \t\r", &rest))) {
    if (strncmp(word, "flags=", 6) != 0) return refuse(r, "Unknown lua shebang option: ", word);
    if (!take_flags(r, word + 6, &no_writes)) return false;
  }
  if (r->read_only && !no_writes) return refuse(r, "Can not execute a script with write flag using *_ro command.", "");
  r->read_only = no_writes;
  return true;
}

/* ---- running --------------------------------------------------------------------------------------- */

static void log_line(struct vm_task *t, dw_log_level level, const char *line) {
  server_log(((struct script_run *)t)->all->server, level, "script %.8s: %s", t->sha, line);
}

/* `known` is the cached script for an EVALSHA, or NULL. */
static int run_in(struct vm **vm, struct script_run *r, const struct script *known) {
  const struct resp_server *server = r->all->server;
  struct vm_task *t = &r->task;
  if (atomic_load(&server->stop))
    return dw_fail(DW_CLOSED, "the script was not run because the server is shutting down");
  if (r->by_sha && !known) return resp_error(t->reply, "NOSCRIPT No matching script. Please use EVAL.");
  if (r->n > SCRIPT_MAX_BYTES)
    return resp_error(t->reply, "ERR the script is too long: the limit is %u bytes", SCRIPT_MAX_BYTES);
  if (known)
    memcpy(t->sha, known->sha, SHA_DIGITS);
  else
    vm_sha(r->text, r->n, t->sha);
  t->body = known ? known->text : r->text;
  t->body_n = known ? known->n : r->n;
  t->timeout_ms = server->opt.script_timeout_ms;
  if (r->longest_ms && r->longest_ms < t->timeout_ms) t->timeout_ms = r->longest_ms;
  t->memory = server->opt.script_memory;
  t->log = log_line;
  return take_shebang(r) ? vm_run(vm, t) : DW_OK;
}

int scripts_run(struct scripts *s, struct script_run *r) {
  r->all = s;
  pthread_mutex_lock(&s->mu);
  struct script *known = r->by_sha ? find(s, r->text, r->n) : NULL;
  struct vm *vm = s->idle_count ? s->idle[--s->idle_count] : NULL;
  LIST_INSERT_HEAD(&s->running, r, running);
  struct script_pause unpaused = {0}, *pause = r->pause ? r->pause : &unpaused;
  if (!pause->active) pause->kills = s->kills;
  if (pause->kills != s->kills) atomic_store(&r->task.killed, true);
  s->paused -= pause->active;
  pthread_mutex_unlock(&s->mu);

  int rc = run_in(&vm, r, known);

  pthread_mutex_lock(&s->mu);
  LIST_REMOVE(r, running);
  pause->active = r->pause && rc == DW_WOULD_BLOCK;
  s->paused += pause->active;
  script_unref(known);
  if (rc == DW_OK && !r->by_sha && r->task.compiled)
    rc = script_cache_add(&s->cache, r->task.sha, r->text, r->n, r->task.compiles_only);
  if (vm && s->idle_count < IDLE_MAX) s->idle[s->idle_count++] = vm, vm = NULL;
  pthread_mutex_unlock(&s->mu);
  vm_free(vm);
  return rc;
}
