/* See cold_keys.h.
 *
 *   handler -> collect the cold keys -> I/O threads -> the handler runs again, and finds the keys in the prefetch set
 *
 * The keys of the commands that follow in the input are collected too, so the misses of a pipeline are read together.
 * The commands themselves still run one after the other, with all of their checks, and see current data. So prefetching
 * has no effect on reply order, consistency or permissions. */
#include "replication/server/resp/io/cold_keys.h"

#include <stdlib.h>

#include "engine/read/prefetch.h"
#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/data_commands/expire.h"
#include "replication/server/resp/exec/handlers.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/io/io_pool.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/minmax.h"

#define AHEAD_COMMANDS 256u /* the most commands of a pipeline to look at */
#define AHEAD_KEYS 256u     /* looking ahead ends when the set has this many keys */
#define AHEAD_ARGS 64u      /* or at a command with more arguments */
#define USUAL_KEYS 16u

struct loaded_keys {
  struct io_request request; /* must be first */
  struct conn *c;
  unsigned refs;
  size_t counted; /* its share of the connection's prefetch.bytes */
};

/* ---- references ------------------------------------------------------------------------------------ */

struct loaded_keys *loaded_keys_ref(struct conn *c) {
  if (c->prefetch.keys) c->prefetch.keys->refs++;
  return c->prefetch.keys;
}

void loaded_keys_unref(struct loaded_keys *k) {
  if (!k || --k->refs) return;
  k->c->prefetch.bytes -= k->counted;
  prefetch_set_free(k->request.set);
  free(k);
}

const struct prefetch_set *loaded_keys_set(const struct loaded_keys *k) {
  return k->request.set;
}

void cold_keys_discard(struct conn *c) {
  loaded_keys_unref(c->prefetch.keys);
  c->prefetch = (struct conn_prefetch){.bytes = c->prefetch.bytes, .looked_ahead = c->prefetch.looked_ahead};
}

void cold_keys_command_ended(struct conn *c) {
  if (c->prefetch.begun_ns) c->l->now_ns = c->prefetch.begun_ns; /* the command's duration includes the wait */
  c->prefetch.begun_ns = 0;
  if (!--c->prefetch.commands) cold_keys_discard(c);
}

/* ---- collecting keys ------------------------------------------------------------------------------- */

struct collector {
  struct conn *c;
  unsigned db;
  size_t expected;                 /* about how many keys the current command has */
  const struct prefetch_set *have; /* keys in this set are not collected; may be NULL */
  struct prefetch_set *set;        /* NULL until the first cold key */
};

static void collect_key(struct collector *k, uint8_t ns, const void *key, size_t klen) {
  struct conn *c = k->c;
  if (!prefetch_needed(c->s->e, k->have, ns, key, klen)) return;
  if (engine_large_value(c->s->e, ns, key, klen)) return; /* a worker reads it */
  const size_t limit = soft_limit(c, PREFETCH_BYTES);
  if (!k->set && c->prefetch.bytes < limit)
    k->set = prefetch_set_create(k->expected + USUAL_KEYS, limit - c->prefetch.bytes);
  if (k->set) (void)prefetch_add(k->set, ns, key, klen);
}

/* False for the writes that replace a value without looking at it (exec/blind_write.c). */
static bool reads_its_keys(const struct cmd *cmd, const struct cmd_spec *spec) {
  if (spec->fn != cmd_set) return spec->fn != cmd_mset && spec->fn != cmd_setex && spec->fn != cmd_psetex;
  if (cmd->argc == 3) return false;
  const struct value_options o = value_options(cmd, true);
  return o.nx || o.xx || o.reads_value || o.keep_ttl;
}

static void collect_command(struct collector *k, const struct cmd *cmd, const struct cmd_spec *spec) {
  if (!reads_its_keys(cmd, spec)) return;
  const struct key_range keys = command_keys(cmd, spec, spec->subs ? subcommand_of(cmd, spec) : NULL);
  for (size_t i = keys.first; i < keys.end; i = key_next(keys, i))
    collect_key(k, database_ns(k->db), cmd->argv[i], cmd->argl[i]);
}

/* For one of several commands, which may be invalid or change the database. */
static void collect_next(struct collector *k, const struct cmd *cmd) {
  const struct cmd_spec *spec = resp_find(cmd->argv[0], cmd->argl[0]);
  if (!spec || !arity_fits(spec->arity, cmd->argc)) return;
  if (cmd_is(cmd, 0, "select")) (void)cmd_database(cmd, 1, &k->db);
  collect_command(k, cmd, spec);
}

static void collect_job(struct collector *k, const struct job *j) {
  k->expected = j->begin[j->count];
  for (uint32_t i = 0; i < j->count; i++) {
    const struct cmd cmd = job_command(j, i);
    collect_next(k, &cmd);
  }
}

/* The commands that follow the current one in a connection's input. Free `parser` after use. */
struct following {
  struct slice rest;
  struct resp_parser parser;
  const uint8_t *argv[AHEAD_ARGS];
  size_t argl[AHEAD_ARGS];
};

static void following_begin(struct following *f, const struct conn_input *in, size_t max_bytes) {
  const size_t at = least(in->used + in->parsed_bytes, in->buf.len);
  f->rest = (struct slice){in->buf.data + at, least(in->buf.len - at, max_bytes)};
  resp_parser_init(&f->parser);
}

static bool following_next(struct following *f, struct cmd *cmd) {
  size_t used;
  const char *error;
  if (!f->rest.n || resp_parse(&f->parser, f->rest.data, f->rest.n, &used, &error) != RESP_COMMAND) return false;
  if (!f->parser.argc || f->parser.argc > AHEAD_ARGS) return false;
  for (size_t i = 0; i < f->parser.argc; i++) f->argv[i] = resp_arg_at(&f->parser, f->rest.data, i, &f->argl[i]);
  *cmd = (struct cmd){f->parser.argc, f->argv, f->argl};
  f->rest = (struct slice){f->rest.data + used, f->rest.n - used};
  return true;
}

/* Collects the keys of the following commands. Returns the number of commands seen, including the current one. */
static unsigned collect_pipeline(struct collector *k) {
  struct following f;
  unsigned commands = 1;
  following_begin(&f, &k->c->input, SIZE_MAX);
  for (struct cmd cmd; commands < AHEAD_COMMANDS && k->set->count < AHEAD_KEYS && following_next(&f, &cmd); commands++)
    collect_next(k, &cmd);
  resp_parser_free(&f.parser);
  return commands;
}

/* Even a key in memory is rarely in the CPU's cache. This lets the cache misses of a pipeline overlap, assuming that
 * each command's first argument is its key. It stops at an inline command, whose arguments the next one overwrites. */
static void look_ahead(struct conn *c, const struct cmd *current) {
  struct engine_key keys[LOOK_AHEAD] = {{current->argv[1], current->argl[1]}};
  struct following f;
  unsigned n = 1;
  following_begin(&f, &c->input, IN_CHUNK / 4);
  for (struct cmd cmd; n < LOOK_AHEAD && following_next(&f, &cmd) && cmd.argc > 1 && !f.parser.is_inline; n++)
    keys[n] = (struct engine_key){cmd.argv[1], cmd.argl[1]};
  engine_look_ahead(c->s->e, database_ns(c->db), keys, n);
  resp_parser_free(&f.parser);
  c->prefetch.looked_ahead = n - 1;
}

/* ---- loading them ---------------------------------------------------------------------------------- */

static void loaded(struct work *w) {
  struct loaded_keys *k = (struct loaded_keys *)w;
  k->counted = sizeof *k + atomic_load_explicit(&k->request.set->bytes, memory_order_relaxed);
  k->c->prefetch.bytes += k->counted;
}

/* Replaces the connection's loaded keys with the collected ones. The I/O threads read the entries from `cold` on, and
 * `skipped` entries come before it. Returns true if the connection waits. */
static bool load(struct collector *k, struct prefetch_entry *cold, size_t skipped) {
  struct conn *c = k->c;
  struct loaded_keys *keys = malloc(sizeof *keys);
  if (!keys) {
    prefetch_set_free(k->set);
    return false;
  }
  cold_keys_discard(c);
  /* A shutdown waits for this work, because the commands that have arrived may include writes. */
  *keys = (struct loaded_keys){
      .request = {.w = {.l = c->l, .after = loaded, .writes = true}, .set = k->set, .next_entry = cold},
      .c = c,
      .refs = 1};
  c->prefetch.keys = keys;
  c->prefetch.set = k->set;
  c->prefetch.commands = 1;
  if (!cold) {
    loaded(&keys->request.w);
    return false;
  }
  k->have = NULL;
  keys->request.required = k->set->count - skipped;
  c->prefetch.commands = collect_pipeline(k);
  keys->request.unfinished = k->set->count - skipped;
  c->prefetch.begun_ns = c->l->now_ns;
  work_await(c, &keys->request.w);
  work_list_push(&c->l->cold_reads, &keys->request.w);
  return true;
}

/* RocksDB can often answer from its block cache or its filters, above all for a key that does not exist. */
static bool load_unless_cached(struct collector *k) {
  struct prefetch_entry *cold = k->set->first;
  size_t cached = 0;
  memory_reads_begin(NULL);
  for (; cold && prefetch_load(k->c->s->e, k->set, cold); cold = cold->next) cached++;
  memory_reads_end();
  return load(k, cold, cached);
}

static void collect_own(struct collector *k, const struct cmd *cmd, const struct job *j) {
  const struct write_token *token = &k->c->tokens.current;
  if (token->source) collect_key(k, NS_TOKENS, token->id.bytes, sizeof token->id.bytes);
  if (j)
    collect_job(k, j);
  else
    collect_command(k, cmd, k->c->current.spec);
}

static bool before(struct conn *c, const struct cmd *cmd, const struct job *j) {
  struct collector k = {.c = c, .db = c->db, .expected = j ? 0 : cmd->argc, .have = c->prefetch.set};
  if (c->prefetch.begun_ns) return false;
  collect_own(&k, cmd, j);
  if (!k.set) return false;
  if (k.have) { /* the new set replaces the old one, so it needs all keys of the command */
    k.have = NULL;
    k.db = c->db;
    collect_own(&k, cmd, j);
  }
  return load_unless_cached(&k);
}

bool cold_keys_before(struct conn *c, const struct cmd *cmd) {
  const struct cmd_spec *spec = c->current.spec;
  const bool one_key = spec->first_key == 1 && spec->last_key == 1 && !c->tokens.current.source;
  if (c->prefetch.looked_ahead)
    c->prefetch.looked_ahead--;
  else if (one_key && c->input.used + c->input.parsed_bytes < c->input.buf.len)
    look_ahead(c, cmd);
  if (one_key && !prefetch_needed(c->s->e, NULL, database_ns(c->db), cmd->argv[1], cmd->argl[1]))
    return false; /* a shortcut for the usual case */
  return before(c, cmd, NULL);
}

__attribute__((nonnull)) bool cold_keys_before_job(struct conn *c, const struct job *j) {
  return before(c, NULL, j);
}

bool cold_keys_missed(struct conn *c, const struct cmd *cmd, size_t count) {
  struct collector k = {.c = c, .db = c->db, .expected = count};
  if (c->prefetch.begun_ns) return false;
  for (size_t i = 1; i <= count; i++) collect_key(&k, database_ns(c->db), cmd->argv[i], cmd->argl[i]);
  return k.set && load(&k, k.set->first, 0);
}

bool cold_keys_missed_job(struct conn *c, const struct job *j) {
  struct collector k = {.c = c, .db = c->db};
  if (c->prefetch.begun_ns) return false;
  collect_job(&k, j);
  return k.set && load(&k, k.set->first, 0);
}

void cold_keys_submit(struct resp_loop *l) {
  if (l->cold_reads.head) io_pool_submit(l->s->io, &l->cold_reads);
}
