/* See key_command.h. */
#include "replication/server/resp/exec/key_command.h"

#include <stdlib.h>
#include <string.h>

#include "engine/commit/batch_v2.h"
#include "engine/core/engine.h"
#include "engine/expiry/ttl.h"
#include "engine/txn/counter.h"
#include "replication/server/resp/auth.h"
#include "replication/server/resp/commands/watch.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/exec/overlay.h"
#include "replication/server/resp/exec/point.h"
#include "replication/server/resp/exec/scripts.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/page_alloc.h"
#include "wal/base/status.h"

/* ---- reading and writing keys ---------------------------------------------------------------------- */

struct looking {
  struct key_command *e;
  bool keeps; /* copy the value */
};

static int see(void *arg, const char *val, size_t n) {
  const struct looking *l = arg;
  if (!l->keeps) return DW_OK;
  l->e->value.len = 0;
  int rc = buf_reserve(&l->e->value, n + 1);
  return rc || !n ? rc : buf_append(&l->e->value, val, n);
}

static int see_logged(void *arg, const struct value_head *head, const char *val, size_t n) {
  ((struct looking *)arg)->e->deadline_ms = head->deadline_ms;
  ((struct looking *)arg)->e->first_reserved = head->first_reserved;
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
  if (rc == DW_OK) rc = engine_point_look(e->point, database_ns(e->db), key, klen, see, l);
  if (rc == DW_OK) e->deadline_ms = engine_point_deadline(e->point);
  if (rc == DW_OK) e->first_reserved = engine_point_first_reserved(e->point);
  e->holds_ms = earlier_expiry(e->holds_ms, e->deadline_ms);
  return rc;
}

static int look(struct key_command *e, const uint8_t *key, size_t klen, bool keeps, const uint8_t **val, size_t *vlen) {
  const struct overlay_entry *own = e->log ? NULL : overlay_find(&e->over, e->db, key, klen);
  struct looking l = {e, keeps};
  e->deadline_ms = own ? own->deadline_ms : 0;
  e->first_reserved = own ? own->first_reserved : 0;
  if (own) {
    *val = own->val;
    *vlen = own->vlen;
    return own->val ? DW_OK : DW_NOT_FOUND;
  }
  int rc = e->script ? vm_check_interrupt(e->script) : DW_OK;
  if (rc == DW_OK)
    rc = e->log ? write_view_get(e->log, database_ns(e->db), key, klen, see_logged, &l)
                : look_at_point(e, key, klen, &l);
  e->looks++;
  e->hits += rc == DW_OK;
  *val = e->value.data;
  *vlen = rc == DW_OK ? e->value.len : 0;
  return rc;
}

int key_get(struct key_command *e, const uint8_t *key, size_t klen, const uint8_t **val, size_t *vlen) {
  return look(e, key, klen, true, val, vlen);
}

int key_exists(struct key_command *e, const uint8_t *key, size_t klen) {
  const uint8_t *val;
  size_t vlen;
  return look(e, key, klen, false, &val, &vlen);
}

uint64_t key_command_now_ms(const struct key_command *e) {
  return e->log ? write_view_now_ms(e->log) : engine_point_now_ms(e->point);
}

static int put(struct key_command *e, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen,
               const struct value_head *head) {
  const uint8_t ns = database_ns(e->db);
  int rc = DW_OK;
  if (head->deadline_ms && deadline_passed(head->deadline_ms, key_command_now_ms(e))) return key_delete(e, key, klen);
  if (head->deadline_ms && e->log && !head->first_reserved)
    return ttl_put(e->log, e->out, ns, key, klen, val, vlen, head->deadline_ms);
  if (head->deadline_ms && e->log) rc = ttl_add_hint(e->log, e->out, ns, key);
  if (rc == DW_OK)
    rc = value_needs_head(head) ? batch_put_head(e->out, e->out->tag, ns, key, klen, head, val, vlen)
                                : batch_put_in(e->out, ns, key, klen, val, vlen);
  if (rc || e->log) return rc;
  if (!val) val = (const uint8_t *)"";
  return overlay_set(
      &e->over, &(struct overlay_entry){key, val, klen, vlen, head->deadline_ms, head->first_reserved, .db = e->db});
}

int key_put_until(struct key_command *e, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen,
                  uint64_t deadline_ms) {
  return put(e, key, klen, val, vlen, &(struct value_head){.deadline_ms = deadline_ms});
}

int key_put(struct key_command *e, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen) {
  return key_put_until(e, key, klen, val, vlen, 0);
}

struct value_copy {
  struct value_copy *next;
  uint8_t bytes[];
};

int key_put_modified(struct key_command *e, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen,
                     uint64_t deadline_ms) {
  const struct value_head head = {.deadline_ms = deadline_ms, .first_reserved = e->first_reserved};
  if (e->log) return put(e, key, klen, val, vlen, &head);
  struct value_copy *m = malloc(sizeof *m + vlen);
  if (!m) return dw_fail_nomem(vlen);
  m->next = e->value_copy;
  e->value_copy = m;
  if (vlen) memcpy(m->bytes, val, vlen);
  return put(e, key, klen, m->bytes, vlen, &head);
}

void key_record_increment(struct key_command *e, int64_t by) {
  if (e->sums) counter_record_delta(e->sums, dw_batch_count(e->out) - 1, by);
}

int key_delete(struct key_command *e, const uint8_t *key, size_t klen) {
  int rc = batch_delete_in(e->out, database_ns(e->db), key, klen);
  return rc || e->log ? rc : overlay_set(&e->over, &(struct overlay_entry){.key = key, .klen = klen, .db = e->db});
}

int key_flush_database(struct key_command *e, unsigned db) {
  if (!e->log) overlay_flush(&e->over, db);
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

void key_command_end(struct key_command *e) {
  for (struct value_copy *m; (m = e->value_copy);) {
    e->value_copy = m->next;
    free(m);
  }
  overlay_free(&e->over);
  buf_free(&e->value);
}

/* ---- jobs ------------------------------------------------------------------------------------------ */

key_command_fn key_command_of(const struct cmd *cmd) {
  const struct cmd_spec *spec = resp_find(cmd->argv[0], cmd->argl[0]);
  return spec->subs && !about_value(cmd) ? NULL : spec->key_command;
}

struct cmd job_command(const struct job *j, uint32_t k) {
  return (struct cmd){j->begin[k + 1] - j->begin[k], j->argv + j->begin[k], j->argl + j->begin[k]};
}

static struct job *make(const struct cmd *cmd, bool copies) {
  const size_t bytes = copies ? cmd->argl[0] + cmd_bytes(cmd) : 0;
  const size_t lists = cmd->argc * (sizeof *cmd->argv + sizeof *cmd->argl) + 2 * sizeof(size_t);
  struct job *j = malloc(sizeof *j + lists + bytes);
  if (!j) return NULL;
  *j = (struct job){.count = 1, .argv = (const uint8_t **)(j + 1)};
  j->argl = (size_t *)(j->argv + cmd->argc);
  j->begin = j->argl + cmd->argc;
  j->begin[0] = 0;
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
  j->scripts = c->s->scripts;
  j->channels = c->s->delivery.channels;
  auth_attach_user(c, j);
}

void job_free(struct job *j) {
  if (!j) return;
  if (j->scripts_held) scripts_reserve_reply(j->scripts, &j->scripts_held, 0);
  for (uint32_t k = 0; j->said && k < j->count; k++) buf_free(&j->said[k]);
  free(j->said);
  if (j->argv != (const uint8_t **)(j + 1)) {
    free(j->argv);
    free(j->argl);
    free(j->begin);
  }
  buf_free(&j->bytes);
  buf_free(&j->watched);
  buf_free(&j->news);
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

int job_run(struct job *j, struct key_command *e) {
  struct counter_deltas sums = {.n = 0};
  e->reply->len = 0;
  e->bytes_needed = 0;
  j->scripts_began_ns = 0;
  e->job = j;
  j->news.len = 0;
  j->lacks_script = false;
  e->db = j->db;
  e->sums = e->log ? &sums : NULL;
  int rc = e->log ? job_watched(j, e->log) : DW_OK;
  if (rc == DW_OK && j->array) rc = resp_array(e->reply, j->count);
  for (uint32_t k = 0; rc == DW_OK && k < j->count; k++) {
    const struct cmd cmd = job_command(j, k);
    const key_command_fn key_command = key_command_of(&cmd);
    rc = key_command ? key_command(e, &cmd) : resp_raw(e->reply, j->said[k].data, j->said[k].len);
    if (rc == DW_OK && e->reply->len > OUT_HARD)
      rc = dw_fail(DW_INVALID, "the reply would exceed the limit of %u bytes; request less data at once", OUT_HARD);
  }
  if (rc == DW_OK && sums.n) rc = counter_write_deltas(e->log, e->out, &sums);
  e->sums = NULL;
  return rc;
}
