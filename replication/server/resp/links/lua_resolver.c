/* See lua_resolver.h. */
#include "replication/server/resp/links/lua_resolver.h"

#include <stdlib.h>

#include "engine/commit/batch_v2.h"
#include "engine/core/c_locale.h"
#include "engine/merge/merge.h"
#include "replication/server/resp/lua/vm.h"
#include "wal/base/minmax.h"

#define KEY_START "resolver:" /* in NS_CLUSTER, followed by the prefix */
#define KEY_END "resolver;"
#define KEY_START_BYTES (sizeof KEY_START - 1)
#define SCRIPT_BYTES 65536u
#define TIMEOUT_MS 1000u
#define MEMORY_BYTES (256u << 20)

struct lua_resolver {
  dw_engine *e;
  struct vm *vm;
  dw_bytes key; /* of the current conflict */
  struct buf script, reply;
};

/* ---- running a script ------------------------------------------------------------------------------ */

static int refuse_call(struct vm_task *t, const struct cmd *cmd, enum resp_proto proto, size_t room,
                       struct buf *reply) {
  (void)t, (void)cmd, (void)proto, (void)room;
  return resp_error(reply, "ERR a resolver cannot run commands");
}

static void discard_line(struct vm_task *t, dw_log_level level, const char *line) {
  (void)t, (void)level, (void)line;
}

/* Returns DW_INVALID with the script's own error, if it has one. */
static int run_script(struct vm **vm, struct vm_task *t) {
  uint64_t began_ns = 0;
  vm_sha(t->body, t->body_n, t->sha);
  t->proto = RESP2;
  t->timeout_ms = TIMEOUT_MS;
  t->began_ns = &began_ns;
  t->memory = MEMORY_BYTES;
  t->call = refuse_call;
  t->log = discard_line;
  C_LOCALE_GUARD; /* all clusters must get the same result */
  const int rc = vm_run(vm, t);
  t->began_ns = NULL;
  if (rc || t->reply->len < 3 || t->reply->data[0] != '-') return rc;
  return dw_fail(DW_INVALID, "the script failed: %.*s", (int)least(t->reply->len - 3, 400), t->reply->data + 1);
}

static bool reply_is(const struct buf *reply, const char *text) {
  return reply->len == strlen(text) && memcmp(reply->data, text, reply->len) == 0;
}

static int take_result(const struct buf *reply, dw_merge_version *result) {
  if (reply_is(reply, "$-1\r\n")) return DW_NOT_FOUND;
  result->deleted = reply_is(reply, "+DELETE\r\n");
  if (result->deleted) return DW_OK;
  if (reply->len < 4 || (reply->data[0] != '$' && reply->data[0] != ':'))
    return dw_fail(DW_INVALID, "the script must return a string, a number, nil or redis.status_reply('DELETE')");
  const uint8_t *value = reply->data[0] == ':' ? reply->data : memchr(reply->data, '\n', reply->len);
  result->value = (dw_bytes){value + 1, (size_t)(reply->data + reply->len - value) - 3};
  return DW_OK;
}

static int run_on_conflict(struct lua_resolver *r, const dw_merge_conflict *c) {
  const uint8_t *key = c->key.data, **values = calloc(c->count, sizeof *values);
  size_t key_n = c->key.size, *lengths = calloc(c->count, sizeof *lengths);
  struct vm_task t = {.body = r->script.data, .body_n = r->script.len, .keys = {1, &key, &key_n}, .reply = &r->reply};
  t.args = (struct cmd){0, values, lengths};
  for (size_t i = 0; values && lengths && i < c->count; i++) {
    if (c->versions[i].deleted) continue;
    values[t.args.argc] = c->versions[i].value.data;
    lengths[t.args.argc++] = c->versions[i].value.size;
  }
  const int rc = values && lengths ? run_script(&r->vm, &t) : dw_fail_nomem(c->count * sizeof *values);
  free(values);
  free(lengths);
  return rc;
}

/* A longer prefix comes later, so it replaces a shorter one. */
static int choose_script(void *arg, dw_bytes prefix, dw_bytes script) {
  struct lua_resolver *r = arg;
  if (prefix.size > r->key.size || memcmp(prefix.data, r->key.data, prefix.size) != 0) return DW_OK;
  r->script.len = 0;
  return buf_append(&r->script, script.data, script.size);
}

static int resolve(void *arg, const dw_merge_conflict *c, dw_merge_version *result) {
  struct lua_resolver *r = arg;
  r->key = c->key;
  r->script.len = 0;
  buf_free(&r->reply);
  int rc = lua_resolver_list(r->e, choose_script, r);
  if (rc == DW_OK) rc = r->script.len ? run_on_conflict(r, c) : DW_NOT_FOUND;
  return rc ? rc : take_result(&r->reply, result);
}

int lua_resolver_start(dw_engine *e, struct lua_resolver **out) {
  if (!(*out = calloc(1, sizeof **out))) return dw_fail_nomem(sizeof **out);
  (*out)->e = e;
  return dw_merge_set_resolver(e, resolve, *out);
}

void lua_resolver_stop(struct lua_resolver *r) {
  if (!r) return;
  dw_merge_set_resolver(r->e, NULL, NULL);
  vm_free(r->vm);
  buf_free(&r->script);
  buf_free(&r->reply);
  free(r);
}

/* ---- the stored scripts ---------------------------------------------------------------------------- */

int lua_resolver_list(dw_engine *e, int (*fn)(void *arg, dw_bytes prefix, dw_bytes script), void *arg) {
  static const dw_range range = {KEY_START, KEY_START_BYTES, KEY_END, KEY_START_BYTES};
  dw_iter *it;
  int rc = engine_iter(e, NULL, NS_CLUSTER, &range, true, &it);
  if (rc) return rc;
  for (dw_iter_seek_first(it); rc == DW_OK && dw_iter_valid(it); dw_iter_next(it)) {
    size_t key_n, script_n;
    const char *key = dw_iter_key(it, &key_n), *script = dw_iter_value(it, &script_n);
    rc = fn(arg, (dw_bytes){key + KEY_START_BYTES, key_n - KEY_START_BYTES}, (dw_bytes){script, script_n});
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  return rc;
}

static int check_script(dw_bytes script) {
  struct vm *vm = NULL;
  struct buf reply = {0};
  if (script.size > SCRIPT_BYTES) return dw_fail(DW_INVALID, "a resolver is limited to %u bytes", SCRIPT_BYTES);
  const int rc = run_script(
      &vm, &(struct vm_task){.body = script.data, .body_n = script.size, .compiles_only = true, .reply = &reply});
  vm_free(vm);
  buf_free(&reply);
  return rc;
}

struct stored_script {
  char key[KEY_START_BYTES + DW_MAX_PREFIX_BYTES];
  size_t key_n;
  dw_bytes script;
};

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  const struct stored_script *s = arg;
  if (!write_view_tag(v))
    return dw_fail(DW_INVALID, "nothing was written: set the rule first, with `dabbawal merge set`");
  return s->script.size ? batch_put_in(out, NS_CLUSTER, s->key, s->key_n, s->script.data, s->script.size)
                        : batch_delete_in(out, NS_CLUSTER, s->key, s->key_n);
}

int lua_resolver_store(dw_engine *e, dw_bytes prefix, dw_bytes script) {
  struct stored_script s = {KEY_START, KEY_START_BYTES + prefix.size, script};
  if (prefix.size > DW_MAX_PREFIX_BYTES)
    return dw_fail(DW_INVALID, "a prefix is limited to %u bytes", (unsigned)DW_MAX_PREFIX_BYTES);
  if (prefix.size) memcpy(s.key + KEY_START_BYTES, prefix.data, prefix.size);
  int rc = script.size ? check_script(script) : DW_OK;
  if (rc == DW_OK) rc = conditional_write(e, NULL, NULL, &(struct conditional_write){decide, &s}, NULL);
  if (rc == DW_OK) merge_tasks_rescan(e);
  return rc;
}
