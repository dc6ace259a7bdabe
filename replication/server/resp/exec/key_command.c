/* See key_command.h. */
#include "replication/server/resp/exec/key_command.h"

#include <stdlib.h>
#include <string.h>

#include "engine/collections/split_string.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/long_write.h"
#include "engine/conditional/write_trigger.h"
#include "engine/core/engine.h"
#include "engine/expiry/ttl.h"
#include "engine/format/features.h"
#include "engine/merge/merge.h"
#include "engine/txn/counter.h"
#include "replication/server/config/event_classes.h"
#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/blocking/key_block.h"
#include "replication/server/resp/collection_commands/collection_context.h"
#include "replication/server/resp/commands/watch.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/data_commands/read.h"
#include "replication/server/resp/exec/overlay.h"
#include "replication/server/resp/exec/reads/read_command.h"
#include "replication/server/resp/exec/scripts.h"
#include "replication/server/resp/notify/string_command.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/pubsub/recovery.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/shards/redirect.h"
#include "replication/server/resp/two_phase/two_phase_job.h"
#include "wal/base/minmax.h"
#include "wal/base/page_alloc.h"
#include "wal/base/status.h"

/* ---- reading and writing keys ---------------------------------------------------------------------- */

/* What a lookup copies of the value. */
struct looking {
  struct key_command *e;
  bool any_type;
  bool as_stored; /* give the metadata of a split string */
  bool keeps;     /* copy the value */
  bool part;      /* but only the value_range from `start` to `end` */
  long long start, end;
  size_t vlen; /* the length of the value, or of that range */
};

static int see(void *arg, const char *val, size_t n) {
  struct looking *l = arg;
  if (l->part) value_range(l->start, l->end, &val, &n);
  l->vlen = n;
  if (!l->keeps) return DW_OK;
  l->e->value.len = 0;
  int rc = buf_reserve(&l->e->value, n + 1);
  return rc || !n ? rc : buf_append(&l->e->value, val, n);
}

static void take_head(struct key_command *e, struct value_head head) {
  e->deadline_ms = head.deadline_ms;
  e->first_reserved = head.first_reserved;
  e->read_ms = head.read_ms;
  e->type = head.type;
}

static int see_logged(void *arg, const struct value_head *head, const char *val, size_t n) {
  take_head(((struct looking *)arg)->e, *head);
  return see(arg, val, n);
}

static int note(struct key_command *e, const uint8_t *key, size_t klen) {
  uint8_t head[5];
  if (!e->seen) return DW_OK;
  put_u32(head, (uint32_t)klen);
  head[4] = database_ns(e->db);
  int rc = buf_append(e->seen, head, sizeof head);
  return rc ? rc : buf_append(e->seen, key, klen);
}

static int look_at_point(struct key_command *e, const uint8_t *key, size_t klen, struct looking *l) {
  int rc = note(e, key, klen);
  if (rc == DW_OK) rc = engine_point_look_any(e->point, database_ns(e->db), key, klen, see, l);
  if (rc) return rc;
  const struct value_head head = engine_point_head(e->point);
  take_head(e, head);
  e->holds_ms = earlier_expiry(e->holds_ms, value_expiry_ms(&head));
  return DW_OK;
}

const struct overlay_entry *key_buffered_value(const struct key_command *e, const uint8_t *key, size_t klen) {
  const struct overlay_entry *own = e->over.index.count ? overlay_find(&e->over, e->db, key, klen) : NULL;
  return own && own->val ? own : NULL;
}

static int look(struct looking *l, const uint8_t *key, size_t klen, const uint8_t **val, size_t *vlen) {
  struct key_command *e = l->e;
  /* In log order, the view shows the job's deletes. */
  const struct overlay_entry *own =
      e->log ? key_buffered_value(e, key, klen) : overlay_find(&e->over, e->db, key, klen);
  e->deadline_ms = own ? own->deadline_ms : 0;
  e->first_reserved = own ? own->first_reserved : 0;
  e->type = VALUE_BYTES;
  int rc = e->script ? vm_check_interrupt(e->script) : DW_OK;
  if (rc == DW_OK && own) {
    const char *bytes = (const char *)own->val;
    *vlen = own->vlen;
    if (l->part && bytes) value_range(l->start, l->end, &bytes, vlen);
    *val = (const uint8_t *)bytes;
    return bytes ? DW_OK : DW_NOT_FOUND;
  }
  split_reads = (struct split_reads){l->as_stored ? SPLIT_METADATA
                                     : !l->keeps  ? SPLIT_LENGTH
                                     : l->part    ? SPLIT_RANGE
                                                  : SPLIT_WHOLE,
                                     l->start, l->end};
  if (rc == DW_OK)
    rc = e->log ? write_view_get_any(e->log, database_ns(e->db), key, klen, see_logged, l)
                : look_at_point(e, key, klen, l);
  split_reads.need = SPLIT_WHOLE;
  e->looks++;
  e->hits += rc == DW_OK;
  *val = e->value.data;
  *vlen = rc == DW_OK ? l->vlen : 0;
  return e->type && !l->any_type && rc == DW_OK ? value_wrong_type(e->type) : rc;
}

int key_get(struct key_command *e, const uint8_t *key, size_t klen, const uint8_t **val, size_t *vlen) {
  return look(&(struct looking){.e = e, .keeps = true}, key, klen, val, vlen);
}

int key_get_stored(struct key_command *e, struct slice key, struct slice *value) {
  return look(&(struct looking){.e = e, .any_type = true, .as_stored = true, .keeps = true}, key.data, key.n,
              &value->data, &value->n);
}

int key_get_range(struct key_command *e, const uint8_t *key, size_t klen, long long start, long long end,
                  const uint8_t **val, size_t *vlen) {
  return look(&(struct looking){.e = e, .keeps = true, .part = true, .start = start, .end = end}, key, klen, val, vlen);
}

int key_length(struct key_command *e, const uint8_t *key, size_t klen, size_t *vlen) {
  const uint8_t *val;
  return look(&(struct looking){.e = e}, key, klen, &val, vlen);
}

int key_exists(struct key_command *e, const uint8_t *key, size_t klen) {
  const uint8_t *val;
  size_t vlen;
  return look(&(struct looking){.e = e, .any_type = true}, key, klen, &val, &vlen);
}

uint64_t key_command_now_ms(const struct key_command *e) {
  return e->log ? write_view_now_ms(e->log) : engine_point_now_ms(e->point);
}

uint64_t key_command_expiry_ms(const struct key_command *e) {
  return e->is_replay ? 0 : key_command_now_ms(e);
}

/* A job that may write a key several times keeps its values in the overlay, and adds the last value of each key to the
 * batch when it ends. So does every job that runs at a point, because it cannot read from its batch. */
static bool buffers_puts(const struct key_command *e) {
  return !e->log || e->script || e->job->count > 1;
}

static int add_in_pieces(struct key_command *e, const struct overlay_entry *v) {
  e->needs_log_order = !e->log;
  if (!e->log) return dw_fail(DW_INVALID, "a string can be split only in log order");
  return split_string_put(&(struct keyspace){.log = e->log, .out = e->out}, database_ns(v->db),
                          (struct slice){v->key, v->klen}, (struct slice){v->val, v->vlen}, v->deadline_ms);
}

static int add_to_batch(struct key_command *e, const struct overlay_entry *v) {
  if (v->splits) return add_in_pieces(e, v);
  const struct value_head head = {.deadline_ms = v->deadline_ms, .first_reserved = v->first_reserved};
  const uint8_t ns = database_ns(v->db);
  int rc = DW_OK;
  if (head.deadline_ms && e->log && !e->out->tag) return write_view_require_format_2(e->log);
  if (head.deadline_ms && e->log) rc = ttl_add_hint(e->log, e->out, ns, v->key);
  if (rc == DW_OK)
    rc = value_needs_head(&head) ? batch_put_head(e->out, e->out->tag, ns, v->key, v->klen, &head, v->val, v->vlen)
                                 : batch_put_in(e->out, ns, v->key, v->klen, v->val, v->vlen);
  if (rc == DW_OK && v->only_ttl) return write_view_note_ttl_change(e->log, dw_batch_count(e->out) - 1);
  if (rc == DW_OK && v->follows_miss) return write_view_note_miss(e->log, dw_batch_count(e->out) - 1);
  if (rc || !v->is_increment || !e->sums) return rc;
  counter_record_delta(e->sums, dw_batch_count(e->out) - 1, v->delta);
  return write_view_note_increment(e->log, dw_batch_count(e->out) - 1, v->delta);
}

static int add_buffered_values(struct key_command *e) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < e->over.index.count; i++)
    if (overlay_is_live(&e->over, &overlay_entries(&e->over)[i])) rc = add_to_batch(e, &overlay_entries(&e->over)[i]);
  return rc;
}

int key_settle_all(struct key_command *e) {
  const int rc = add_buffered_values(e);
  overlay_free(&e->over);
  return rc;
}

size_t key_command_bytes_written(const struct key_command *e) {
  return (e->out ? e->out->body.len : 0) + e->over.bytes;
}

/* Stops a job before it buffers much more than it can commit. */
static int check_batch_size(const struct key_command *e) {
  if (e->over.bytes <= DW_MAX_BATCH_BYTES) return DW_OK;
  return dw_fail(DW_INVALID, "the batch would exceed the size limit of %u bytes", DW_MAX_BATCH_BYTES);
}

/* `copy` means that the value does not outlive the command. A script's arguments never do. */
static int put(struct key_command *e, struct overlay_entry *v, bool copy) {
  if (v->deadline_ms && deadline_passed(v->deadline_ms, key_command_expiry_ms(e)))
    return key_expire_now(e, v->key, v->klen, v->deadline_ms);
  int rc = batch_check_key(v->key, v->klen);
  if (rc) return rc;
  v->db = e->db;
  v->splits = e->splits;
  if (!v->val) v->val = (const uint8_t *)"";
  /* Each write to a linked key is logged, so that an increment stays one if another command follows it. */
  const bool is_linked = e->log && write_view_has_trigger(e->log, v->key, v->klen);
  v->only_ttl = is_linked && e->only_ttl;
  v->follows_miss = is_linked && e->looks > e->hits && !v->is_increment;
  if (is_linked || !buffers_puts(e)) return add_to_batch(e, v);
  rc = overlay_set(&e->over, v, copy || e->script);
  return rc ? rc : check_batch_size(e);
}

int key_put_until(struct key_command *e, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen,
                  uint64_t deadline_ms) {
  return put(e, &(struct overlay_entry){.key = key, val, klen, vlen, .deadline_ms = deadline_ms}, false);
}

int key_put(struct key_command *e, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen) {
  return key_put_until(e, key, klen, val, vlen, 0);
}

int key_put_modified(struct key_command *e, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen,
                     uint64_t deadline_ms) {
  e->derives_number |= vlen && val[vlen - 1] >= '0' && val[vlen - 1] <= '9';
  return put(e, &(struct overlay_entry){.key = key, val, klen, vlen, deadline_ms, .first_reserved = e->first_reserved},
             true);
}

/* A job at a point cannot tell whether a key is linked. */
static int leave_point_if_linked(struct key_command *e) {
  if (!(engine_features(e->job->server->e) & BLOCK_FEATURE_MULTI_PRIMARY)) return DW_OK;
  e->needs_log_order = true;
  return dw_fail(DW_INVALID, "a key cannot be changed by a read-only command");
}

/* At a point, an increment would be logged as a plain put, which overwrites the steps of other clusters. */
int key_check_increment(struct key_command *e, const uint8_t *key, size_t klen, bool is_fraction) {
  return e->log ? write_view_check_increment(e->log, key, klen, is_fraction) : leave_point_if_linked(e);
}

bool key_read_may_write(const struct key_command *e, struct slice key) {
  if (!e->job || !e->job->has_writes || e->script) return false;
  if (e->log && write_view_has_trigger(e->log, key.data, key.n)) return false;
  return !e->job->user || user_may_key(user_is(e->job->user), PERM_WRITE, key.data, key.n);
}

int key_expire_now(struct key_command *e, const uint8_t *key, size_t klen, uint64_t deadline_ms) {
  const int rc = e->log ? write_view_check_past_deadline(e->log, key, klen, deadline_ms) : leave_point_if_linked(e);
  return rc ? rc : key_delete(e, key, klen);
}

int key_delete_missing(struct key_command *e, const uint8_t *key, size_t klen) {
  const int rc = e->log ? write_view_check_missing_key(e->log, database_ns(e->db), key, klen) : DW_NOT_FOUND;
  return rc == DW_OK ? key_delete(e, key, klen) : rc == DW_NOT_FOUND ? DW_OK : rc;
}

int key_put_incremented(struct key_command *e, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen,
                        int64_t by) {
  const struct overlay_entry *own = key_buffered_value(e, key, klen);
  struct overlay_entry v = {.key = key, val, klen, vlen, e->deadline_ms, e->first_reserved, .delta = by};
  v.is_increment = !own || (own->is_increment && !__builtin_add_overflow(own->delta, by, &v.delta));
  const int rc = e->log ? DW_OK : key_check_increment(e, key, klen, false);
  return rc ? rc : put(e, &v, true);
}

int key_put_part(struct key_command *e, const uint8_t *key, size_t klen, size_t old_n, size_t from,
                 const uint8_t *bytes, size_t n) {
  const struct overlay_entry *own = key_buffered_value(e, key, klen);
  const size_t len = from + n > old_n ? from + n : old_n;
  uint8_t *val;
  if (own) {
    if (!(val = overlay_extend(&e->over, own, len))) return DW_NO_MEMORY;
    overlay_entries(&e->over)[own - overlay_entries(&e->over)].splits = e->splits;
  } else {
    e->value.len = old_n;
    const int rc = buf_reserve(&e->value, len - old_n + 1);
    if (rc) return rc;
    val = e->value.data;
  }
  if (from > old_n) memset(val + old_n, 0, from - old_n);
  if (n) memcpy(val + from, bytes, n);
  return own ? check_batch_size(e) : key_put_modified(e, key, klen, val, len, e->deadline_ms);
}

/* A buffered value is logged before the delete. Otherwise a client that watches the key while it is missing would not
 * notice that it was created. */
int key_delete(struct key_command *e, const uint8_t *key, size_t klen) {
  const struct overlay_entry *own = key_buffered_value(e, key, klen);
  int rc = own ? add_to_batch(e, own) : DW_OK;
  if (rc == DW_OK) rc = batch_delete_in(e->out, database_ns(e->db), key, klen);
  if (rc || (e->log && !own)) return rc;
  return overlay_set(&e->over, &(struct overlay_entry){.key = key, .klen = klen, .db = e->db}, e->script != NULL);
}

int key_settle(struct key_command *e, const uint8_t *key, size_t klen) {
  const struct overlay_entry *own = key_buffered_value(e, key, klen);
  const int rc = own ? add_to_batch(e, own) : DW_OK;
  if (rc || !own) return rc;
  return overlay_set(&e->over, &(struct overlay_entry){.key = key, .klen = klen, .db = e->db}, true);
}

bool key_may_use_feature(const struct key_command *e, uint32_t feature) {
  return e->out->tag && features_check(e->job->server->e, feature) == DW_OK;
}

int key_flush_database(struct key_command *e, unsigned db) {
  overlay_flush(&e->over, db);
  return batch_delete_range(e->out, database_ns(db), NULL);
}

int key_reply_reserve(struct key_command *e, size_t n, bool *fits) {
  e->bytes_needed += VALUE_FRAMING_BYTES + n;
  if (e->bytes_needed > OUT_HARD)
    return dw_fail(DW_INVALID, "the reply would exceed the limit of %u bytes; request less data at once", OUT_HARD);
  *fits = !e->room || e->bytes_needed <= e->room;
  if (e->c) return memory_reserve(e->c, e->reply, n);
  if (!*fits || !e->room || e->reply->cap >= e->room || n < IN_CHUNK) return DW_OK;
  int rc = buf_reserve(e->reply, e->room);
  if (rc == DW_OK) large_pages(e->reply->data, e->room);
  return rc;
}

int key_reply_value(struct key_command *e, int rc, const uint8_t *val, size_t vlen) {
  bool fits = true;
  if (rc == DW_NOT_FOUND) return resp_nil(e->reply, e->proto);
  if (rc == DW_OK) rc = key_reply_reserve(e, vlen, &fits);
  return rc || !fits ? rc : resp_bulk(e->reply, val, vlen);
}

int key_command_run(key_command_fn fn, struct key_command *e, const struct cmd *cmd) {
  const size_t before = e->reply->len;
  const int rc = fn(e, cmd);
  if (rc != DW_WRONG_TYPE) return rc;
  e->reply->len = before;
  return resp_error(e->reply, WRONGTYPE);
}

void key_command_end(struct key_command *e) {
  overlay_free(&e->over);
  buf_free(&e->value);
}

/* ---- jobs ------------------------------------------------------------------------------------------ */

/* What a worker needs of the leader's context, and what it returns. */
struct long_job {
  enum resp_proto proto;
  size_t room, bytes_needed;
  struct waiter *waiter;
  bool has_blocked;
  struct buf reply;
};

key_command_fn key_command_of(const struct cmd *cmd) {
  const struct cmd_spec *spec = resp_find(cmd->argv[0], cmd->argl[0]);
  if (!spec->subs) return spec->key_command;
  const struct subcommand *sub = subcommand_of(cmd, spec);
  return sub && (sub->key || sub->rights & USES_LIBRARIES) && arity_fits(sub->arity, cmd->argc) ? spec->key_command
                                                                                                : NULL;
}

struct cmd job_command(const struct job *j, uint32_t k) {
  return (struct cmd){j->begin[k + 1] - j->begin[k], j->argv + j->begin[k], j->argl + j->begin[k]};
}

struct job *job_create(uint32_t commands, size_t args, size_t extra_bytes) {
  struct job *j = malloc(sizeof *j + args * (sizeof *j->argv + sizeof *j->argl) +
                         ((size_t)commands + 1) * sizeof *j->begin + extra_bytes);
  if (!j) return NULL;
  *j = (struct job){.argv = (const uint8_t **)(j + 1)};
  j->argl = (size_t *)(j->argv + args);
  j->begin = j->argl + args;
  j->begin[0] = 0;
  return j;
}

static struct job *make(const struct cmd *cmd, bool copies) {
  struct job *j = job_create(1, cmd->argc, copies ? cmd->argl[0] + cmd_bytes(cmd) : 0);
  if (!j) return NULL;
  j->count = 1;
  j->begin[1] = cmd->argc;
  uint8_t *at = (uint8_t *)(j->begin + 2);
  for (size_t i = 0; i < cmd->argc; i++) {
    j->argv[i] = copies ? at : cmd->argv[i];
    j->argl[i] = cmd->argl[i];
    if (!copies || !cmd->argl[i]) continue;
    memcpy(at, cmd->argv[i], cmd->argl[i]);
    at += cmd->argl[i];
  }
  return j;
}

struct job *job_copy(const struct cmd *cmd) {
  return make(cmd, true);
}
struct job *job_borrow(const struct cmd *cmd) {
  return make(cmd, false);
}

void job_attach(struct job *j, struct conn *c) {
  j->db = c->db;
  j->server = c->s;
  j->routed = c->routed;
  j->used = c->cluster.used;
  j->wraps = !j->array && c->current.spec->flags & CMD_WRAPS;
  if (!j->array) {
    const struct cmd cmd = job_command(j, 0);
    j->libraries.needed = command_flags(&cmd, c->current.spec) & CMD_LIBRARIES;
  }
  j->stream = &c->write_stream;
  j->scripts = c->s->scripts;
  j->channels = c->s->delivery.channels;
  if (j->array) j->message_id = c->pubsub.id;
  auth_attach_user(c, j);
  if (c->tracker) j->tracker = tracking_of_reads(c);
  j->must_keep_reply = c->routed && c->tokens.current.source == FROM_DW_ONCE;
  if (events_are_on(c->s->opt.keyspace_events) && !j->array) {
    const struct cmd cmd = cmd_unwrap(job_command(j, 0), resp_find(j->argv[0], j->argl[0]));
    j->string_command = (uint8_t)string_command_of(&cmd);
  }
}

void job_forget_long_run(struct job *j) {
  if (!j->long_job) return;
  buf_free(&j->long_job->reply);
  free(j->long_job);
  j->long_job = NULL;
}

void job_free(struct job *j) {
  if (!j) return;
  if (j->script_pause.active) scripts_end_pause(j->scripts, &j->script_pause);
  if (j->scripts_held) scripts_reserve_reply(j->scripts, &j->scripts_held, 0);
  if (j->libraries.needed) job_libraries_free(&j->libraries);
  for (uint32_t k = 0; j->said && k < j->count; k++) buf_free(&j->said[k]);
  free(j->said);
  free(j->two_phase);
  job_forget_long_run(j);
  buf_free(&j->bytes);
  buf_free(&j->watched);
  buf_free(&j->news);
  if (j->announcement) channels_end_announcement(j->channels, j->announcement);
  user_release(j->user);
  free(j);
}

int job_watched(struct job *j, struct write_view *v) {
  int rc = DW_OK;
  if (deadline_passed(j->watched_ms, write_view_now_ms(v)))
    rc = dw_fail(DW_CONFLICT, "nothing was done: a watched key has expired");
  for (size_t done = 0; rc == DW_OK && done < j->watched.len;) {
    const uint8_t *at = j->watched.data + done;
    const dw_point point = {get_u64(at), get_u64(at + 8)};
    const uint32_t klen = get_u32(at + 16);
    const uint8_t ns = at[20] & (uint8_t)~WATCH_WAS_MISSING;
    rc = (ns == at[20] ? write_view_check_unchanged : write_view_check_still_missing)(v, ns, at + WATCH_HEAD_BYTES,
                                                                                      klen, &point);
    done += WATCH_HEAD_BYTES + klen;
  }
  j->lost = rc == DW_CONFLICT;
  return rc;
}

static int replay_failed(const struct cmd *cmd, const uint8_t *error, size_t n) {
  const size_t key = cmd->argc > 1;
  return dw_fail(DW_UNSUPPORTED, "nothing was written: the command %.*s %.*s failed: %.*s", QUOTED_ARG(cmd, 0),
                 (int)least(key * cmd->argl[key], (size_t)60), (const char *)cmd->argv[key],
                 (int)least(n - 3, (size_t)140), (const char *)error + 1);
}

static int run_commands(struct job *j, struct key_command *e) {
  struct counter_deltas sums;
  sums.bytes = sums.n = 0; /* an initializer would also clear its large array */
  e->reply->len = 0;
  e->bytes_needed = 0;
  j->scripts_began_ns = 0;
  e->job = j;
  j->news.len = 0;
  j->was_refused = false;
  if (j->libraries.needed) job_libraries_begin_run(&j->libraries);
  e->db = j->db;
  j->used_in_run = j->used;
  e->sums = e->log ? &sums : NULL;
  int rc = j->array ? resp_array(e->reply, j->count) : DW_OK;
  for (uint32_t k = 0; rc == DW_OK && k < j->count; k++) {
    struct cmd cmd = job_command(j, k);
    if (j->wraps && e->log) cmd = cmd_unwrap(cmd, resp_find(cmd.argv[0], cmd.argl[0]));
    const key_command_fn key_command = key_command_of(&cmd);
    const size_t before = e->reply->len;
    if (j->merged_bytes && !e->room) e->bytes_needed = 0; /* the limit on a reply applies to each merged command */
    rc = key_command ? key_command_run(key_command, e, &cmd) : resp_raw(e->reply, j->said[k].data, j->said[k].len);
    if ((j->two_phase || e->is_replay) && rc == DW_OK && e->reply->len > before && e->reply->data[before] == '-')
      rc = e->is_replay ? replay_failed(&cmd, e->reply->data + before, e->reply->len - before)
                        : two_phase_command_failed(k, e->reply->data + before, e->reply->len - before);
    if (rc == DW_OK && !j->merged_bytes && e->reply->len > OUT_HARD)
      rc = dw_fail(DW_INVALID, "the reply would exceed the limit of %u bytes; request less data at once", OUT_HARD);
  }
  const int saved = e->shared ? key_close_shared(e, rc == DW_OK) : DW_OK;
  if (rc == DW_OK) rc = saved ? saved : add_buffered_values(e);
  if (rc == DW_OK && sums.n) rc = counter_write_deltas(e->log, e->out, &sums);
  if (j->string_command && rc == DW_OK && e->log && e->out->ops && write_view_format(e->log) >= BATCH_NEWER_BLOCK)
    rc = batch_extend(e->out, EXT_STRING_COMMAND, &j->string_command, 1);
  if (e->derives_number && rc == DW_OK && e->log && e->out->ops && e->out->tag)
    rc = batch_extend(e->out, EXT_DERIVED, NULL, 0);
  e->sums = NULL;
  return rc;
}

/* The log leader checks these each time, also when it takes over a worker's result. The job ends if *replied is set. */
static int check_conditions(struct job *j, struct key_command *e, bool *replied) {
  int rc = job_watched(j, e->log);
  /* Dispatch does not redirect a job with a token, and the guard sees only the keys that the job really uses. */
  if (rc == DW_OK && j->used.any) rc = redirect_check_slot(j->server->e, j->used.slot);
  if (rc == DW_OK && j->libraries.needed) rc = job_libraries_read(j, e);
  if (rc || !j->wraps) return rc;
  const struct cmd cmd = job_command(j, 0);
  e->reply->len = 0;
  e->job = j;
  rc = key_command_of(&cmd)(e, &cmd);
  *replied = e->reply->len != 0;
  return rc;
}

int job_run(struct job *j, struct key_command *e) {
  bool replied = false;
  const int rc = e->log ? check_conditions(j, e, &replied) : j->libraries.needed ? job_libraries_read(j, e) : DW_OK;
  return rc || replied ? rc : run_commands(j, e);
}

static int run_on_worker(void *job, struct write_view *v, dw_batch *out) {
  struct long_job *l = ((struct job *)job)->long_job;
  struct key_command e = {
      .proto = l->proto, .reply = &l->reply, .log = v, .out = out, .room = l->room, .waiter = l->waiter};
  const int rc = run_commands(job, &e);
  l->bytes_needed = e.bytes_needed;
  l->has_blocked = e.has_blocked;
  key_command_end(&e);
  return resp_lost() && rc == DW_OK ? dw_fail_nomem(l->reply.len) : rc;
}

/* The reply is copied, because the caller may convert it and then be called again. */
static int run_long(struct job *j, struct key_command *e) {
  if (!j->long_job) {
    if (!(j->long_job = malloc(sizeof *j->long_job))) return dw_fail_nomem(sizeof *j->long_job);
    *j->long_job = (struct long_job){.proto = e->proto, .room = e->room, .waiter = e->waiter};
  }
  buf_free(e->reply);
  e->bytes_needed = 0;
  if (write_view_must_keep_waiting(e->log)) return key_block_again(e);
  const int rc = write_view_run_long(e->log, e->out, run_on_worker, j);
  if (rc) return rc;
  e->bytes_needed = j->long_job->bytes_needed;
  if (j->long_job->has_blocked) return key_block_again(e);
  return resp_raw(e->reply, j->long_job->reply.data, j->long_job->reply.len);
}

static int check_watched(void *job, struct write_view *v) {
  return job_watched(job, v);
}

int job_run_movable(struct job *j, struct key_command *e) {
  bool replied = false;
  int rc = check_conditions(j, e, &replied);
  if (rc || replied) return rc;
  write_view_protect(e->log, check_watched, j);
  if (write_view_begin_short(e->log)) rc = run_commands(j, e);
  return write_view_end_short(e->log) ? run_long(j, e) : rc;
}
