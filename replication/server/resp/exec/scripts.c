/* See scripts.h. */
#include "replication/server/resp/exec/scripts.h"

#include <ctype.h>
#include <stdlib.h>

#include "engine/core/memory_plan.h"
#include "replication/server/resp/exec/script_cache.h"
#include "replication/server/resp/functions/library.h"
#include "replication/server/resp/memory_budget.h"
#include "replication/server/resp/protocol/map_entries.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define IDLE_MAX 6u           /* one each for the log leader, four read workers and an event loop */
#define UNCOUNTED_BYTES 1024u /* a reply up to this size is not counted against the budget */
#define SHOWN_ARGUMENTS 32u   /* FUNCTION STATS shortens a command to this many arguments of this size */
#define SHOWN_BYTES 128u

struct scripts {
  struct resp_server *server;
  pthread_mutex_t mu; /* guards all below */
  struct script_cache cache;
  struct library_set *libraries;
  struct vm *idle[IDLE_MAX];
  unsigned idle_count;
  LIST_HEAD(, script_run) running;
  uint64_t paused[2], kills[2]; /* indexed by is_function */
  size_t answers, held;         /* the bytes reserved with scripts_reserve_reply, and what the budget counts for them */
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
  library_set_release(s->libraries);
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

struct library_set *scripts_cached_libraries(struct scripts *s) {
  pthread_mutex_lock(&s->mu);
  struct library_set *set = library_set_hold(s->libraries);
  pthread_mutex_unlock(&s->mu);
  return set;
}

void scripts_cache_libraries(struct scripts *s, struct library_set *set) {
  pthread_mutex_lock(&s->mu);
  struct library_set *old = s->libraries;
  s->libraries = library_set_hold(set);
  pthread_mutex_unlock(&s->mu);
  library_set_release(old);
}

static bool is_function(const struct script_run *r) {
  return r->task.kind != VM_SCRIPT;
}

bool scripts_kill(struct scripts *s, bool functions) {
  pthread_mutex_lock(&s->mu);
  bool any = s->paused[functions];
  s->kills[functions]++;
  for (struct script_run *r = LIST_FIRST(&s->running); r; r = LIST_NEXT(r, running)) {
    if (is_function(r) != functions) continue;
    atomic_store(&r->task.killed, true);
    any = true;
  }
  pthread_mutex_unlock(&s->mu);
  return any;
}

static void describe_call(const struct script_run *r, struct buf *reply, enum resp_proto proto, size_t most_arguments) {
  const size_t count = least(r->cmd->argc, most_arguments);
  resp_map(reply, proto, 3);
  map_add_bytes(reply, "name", (dw_bytes){r->task.function, least(r->task.function_n, (size_t)SHOWN_BYTES)});
  resp_bulk_str(reply, "command");
  resp_array(reply, count);
  for (size_t i = 0; i < count; i++) resp_bulk(reply, r->cmd->argv[i], least(r->cmd->argl[i], (size_t)SHOWN_BYTES));
  map_add_number(reply, "duration_ms", (server_now_ns() - r->started_ns) / 1000000u);
}

void scripts_describe_function(struct scripts *s, struct buf *reply, enum resp_proto proto, bool with_arguments) {
  const struct script_run *oldest = NULL;
  pthread_mutex_lock(&s->mu);
  for (const struct script_run *r = LIST_FIRST(&s->running); r; r = LIST_NEXT(r, running))
    if (r->cmd) oldest = r;
  if (oldest)
    describe_call(oldest, reply, proto, with_arguments ? SHOWN_ARGUMENTS : 2);
  else
    resp_nil(reply, proto);
  pthread_mutex_unlock(&s->mu);
}

void scripts_end_pause(struct scripts *s, struct script_pause *pause) {
  pthread_mutex_lock(&s->mu);
  s->paused[pause->is_function] -= pause->active;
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

static bool take_flags(const struct script_run *r, char *list, bool *no_writes) {
  for (const char *flag; (flag = strtok_r(list, ",", &list));) {
    size_t i = 0;
    while (script_flag_names[i] && strcmp(script_flag_names[i], flag) != 0) i++;
    if (!script_flag_names[i]) return refuse(r, "Unexpected flag in script shebang: ", flag);
    *no_writes |= 1u << i == SCRIPT_NO_WRITES;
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
  if (r->read_only && !no_writes) return refuse(r, WRITE_FLAG_IN_RO_COMMAND, "");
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
  t->timeout_ms = server->opt.script_timeout_ms;
  if (r->longest_ms && r->longest_ms < t->timeout_ms) t->timeout_ms = r->longest_ms;
  t->memory = server->opt.script_memory;
  t->log = log_line;
  if (is_function(r)) return vm_run(vm, t);
  if (r->by_sha && !known) return resp_error(t->reply, "NOSCRIPT No matching script. Please use EVAL.");
  if (r->n > SCRIPT_MAX_BYTES)
    return resp_error(t->reply, "ERR the script is too long: the limit is %u bytes", SCRIPT_MAX_BYTES);
  if (known)
    memcpy(t->sha, known->sha, SHA_DIGITS);
  else
    vm_sha(r->text, r->n, t->sha);
  t->body = known ? known->text : r->text;
  t->body_n = known ? known->n : r->n;
  return take_shebang(r) ? vm_run(vm, t) : DW_OK;
}

int scripts_run(struct scripts *s, struct script_run *r) {
  r->all = s;
  if (r->cmd) r->started_ns = server_now_ns();
  pthread_mutex_lock(&s->mu);
  struct script *known = r->by_sha ? find(s, r->text, r->n) : NULL;
  struct vm *vm = s->idle_count ? s->idle[--s->idle_count] : NULL;
  LIST_INSERT_HEAD(&s->running, r, running);
  struct script_pause unpaused = {0}, *pause = r->pause ? r->pause : &unpaused;
  s->paused[pause->is_function] -= pause->active;
  if (pause->active && pause->kills != s->kills[pause->is_function])
    atomic_store(&r->task.killed, true);
  else
    *pause = (struct script_pause){.is_function = is_function(r), .kills = s->kills[is_function(r)]};
  pthread_mutex_unlock(&s->mu);

  int rc = run_in(&vm, r, known);

  pthread_mutex_lock(&s->mu);
  LIST_REMOVE(r, running);
  pause->active = r->pause && rc == DW_WOULD_BLOCK;
  s->paused[pause->is_function] += pause->active;
  script_unref(known);
  if (rc == DW_OK && !is_function(r) && !r->by_sha && r->task.compiled)
    rc = script_cache_add(&s->cache, r->task.sha, r->text, r->n, r->task.compiles_only);
  if (vm && s->idle_count < IDLE_MAX) s->idle[s->idle_count++] = vm, vm = NULL;
  pthread_mutex_unlock(&s->mu);
  vm_free(vm);
  return rc;
}
