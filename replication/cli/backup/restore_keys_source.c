/* The first pass of restore --keys: compares the source's keys with the cluster, and writes those that differ.
 *
 * A collection is compared with DUMP and written with RESTORE. Its stored records are never copied, because their ids
 * belong to the history of the source. If the old value has expired by the cluster's clock, the key is left unchanged,
 * because that value would be gone by now anyway. */
#include <stdio.h>

#include "engine/core/engine.h"
#include "engine/erasure/record.h"
#include "engine/expiry/ttl.h"
#include "replication/cli/backup/restore_keys_state.h"
#include "replication/cli/load/load_value.h"
#include "replication/server/rdb/writer.h"

#define COMPARED_BYTES (60u << 20) /* a larger collection is assumed to differ */
#define ONE_WRITE_BYTES (4u << 20) /* a larger collection is written in pieces */
#define ELEMENT_BYTES 64u          /* roughly what the log needs for an element, besides its data */

/* Returns the command that reads the key's current value. */
static const char *read_command(const struct item *i) {
  return !i->collection ? "GET" : i->vlen ? "DUMP" : "EXISTS";
}

/* The replies are TIME, then read_command and PEXPIRETIME for each key. */
static int hear_state(struct run *r, size_t nth, const struct resp_reader *reply) {
  if (nth == 0) return reply->has_error ? copy_fail_reply(r, reply) : copy_hear_time(r, nth, reply);
  struct item *i = &r->items[(nth - 1) / 2];
  const struct buf *text = &reply->text;
  /* These errors mean that the key now has another type, or has become too large for DUMP. */
  if (reply->has_error && !(nth % 2 && copy_reply_is(reply, i->collection ? "ERR " : "WRONGTYPE")))
    return copy_fail_reply(r, reply);
  const bool same = nth % 2 ? reply->kind == '$' && text->len == i->vlen &&
                                  (!i->vlen || !memcmp(text->data, r->bytes.data + i->at + i->klen, i->vlen))
                            : copy_number(text->data, text->len) == i->deadline_ms;
  if (deadline_passed(i->expiry_ms, r->now_ms))
    i->fate = FATE_EXPIRED;
  else if (nth % 2 && (reply->kind == '_' || (reply->kind == ':' && !copy_number(text->data, text->len))))
    i->fate = FATE_MISSING;
  else if (!same && i->fate == FATE_UNCHANGED)
    i->fate = r->opt->only_missing ? FATE_DIFFERS_KEPT : FATE_DIFFERS;
  return DW_OK;
}

static bool is_written(const struct item *i) {
  return i->fate == FATE_MISSING || i->fate == FATE_DIFFERS;
}

static int ask_set(struct run *r, const struct item *i) {
  char deadline[24];
  const uint8_t *key = r->bytes.data + i->at;
  const void *argv[6] = {"SET", key, key + i->klen};
  size_t argl[6] = {3, i->klen, i->vlen}, argc = 3;
  if (r->opt->only_missing) argv[argc] = "NX", argl[argc++] = 2;
  if (i->deadline_ms) {
    argv[argc] = "PXAT", argl[argc++] = 4;
    argv[argc] = deadline, argl[argc++] = (size_t)snprintf(deadline, sizeof deadline, "%llu", (ull)i->deadline_ms);
  }
  return copy_ask_to_write(r, argc, argv, argl);
}

static int ask_restore(struct run *r, const struct item *i) {
  char deadline[24];
  const uint8_t *key = r->bytes.data + i->at;
  const size_t n = (size_t)snprintf(deadline, sizeof deadline, "%llu", (ull)i->deadline_ms);
  return copy_ask_to_write(r, r->opt->only_missing ? 5 : 6,
                           (const void *[]){"RESTORE", key, deadline, key + i->klen, "ABSTTL", "REPLACE"},
                           (size_t[]){7, i->klen, n, i->vlen, 6, 7});
}

/* The written items have been moved to the front of `items`. A nil reply or BUSYKEY means that another client created
 * the key first. The items that must be checked again stay in `items`. */
static int hear_set(struct run *r, size_t nth, const struct resp_reader *reply) {
  const enum guard_refusal refusal = erased_keys_refusal(reply);
  if (refusal == REFUSED_FOR_RECHECK)
    r->items[r->n++] = r->items[nth];
  else if (refusal == REFUSED_AS_ERASED)
    r->count[FATE_ERASED]++;
  else if (copy_note_refused_key(r, reply))
    r->count[FATE_REFUSED]++;
  else if (reply->has_error && !copy_reply_is(reply, "BUSYKEY"))
    return copy_fail_reply(r, reply);
  else
    r->count[reply->kind == '_' || reply->has_error ? FATE_DIFFERS_KEPT : r->items[nth].fate]++;
  return DW_OK;
}

/* Writes each of the items with one command. */
static int put_items(struct run *r) {
  int rc = DW_OK;
  for (unsigned attempt = 0; rc == DW_OK && r->n; attempt++) {
    if (attempt && (rc = erased_keys_may_try(attempt)) == DW_OK) rc = copy_drop_erased(r);
    for (size_t k = 0; rc == DW_OK && k < r->n; k++)
      rc = (r->items[k].collection ? ask_restore : ask_set)(r, &r->items[k]);
    r->n = 0;
    r->expects_errors = true;
    if (rc == DW_OK) rc = copy_exchange(r, hear_set);
  }
  return rc;
}

static void refuse_large_key(struct run *r, struct slice key) {
  char name[LOAD_KEY_TEXT_BYTES];
  if (r->count[FATE_REFUSED]++) return;
  load_key_text(name, r->db, key);
  dw_fail(
      DW_UNSUPPORTED,
      "a shard cannot replace %s in one step, because it is too large and has no hash tag; use export and load for it",
      name);
  r->first_refusal = dw_error_keep();
}

/* The items in pieces come last, because each of them replaces the mark that the others need. */
static int put_group(struct run *r) {
  struct item large[GROUP_KEYS];
  size_t writes = 0, large_count = 0;
  int rc = copy_drop_erased(r);
  if (rc == DW_OK) rc = copy_ask_time(r);
  for (size_t k = 0; rc == DW_OK && k < r->n; k++) {
    rc = copy_ask_about(r, read_command(&r->items[k]), r->bytes.data + r->items[k].at, r->items[k].klen);
    if (rc == DW_OK) rc = copy_ask_about(r, "PEXPIRETIME", r->bytes.data + r->items[k].at, r->items[k].klen);
  }
  r->expects_errors = true;
  if (rc == DW_OK) rc = copy_exchange(r, hear_state);
  for (size_t k = 0; rc == DW_OK && k < r->n; k++) {
    const struct item i = r->items[k];
    const struct slice key = {r->bytes.data + i.at, i.klen};
    if (r->opt->dry_run || !is_written(&i))
      copy_count_key(r, i.fate, key.data, key.n);
    else if (i.in_pieces && copy_can_rename(r, key))
      large[large_count++] = i;
    else if (i.in_pieces && !i.vlen)
      refuse_large_key(r, key);
    else
      r->items[writes++] = i;
  }
  r->n = writes;
  if (rc == DW_OK) rc = put_items(r);
  for (size_t k = 0; rc == DW_OK && k < large_count; k++) rc = copy_put_in_pieces(r, &large[k]);
  r->n = r->bytes.len = 0;
  return rc;
}

/* Appends the collection's DUMP payload to `bytes`, unless it is too large to compare. */
static int take_collection(struct run *r, struct item *i) {
  struct rdb_writer w = {0};
  struct collection c;
  int rc = copy_open_collection(r, i, &c);
  if (rc == DW_OK && c.bytes + c.count <= COMPARED_BYTES) {
    rc = rdb_write_bytes(&w, &(uint8_t){(uint8_t)rdb_type_of(&c)}, 1);
    if (rc == DW_OK) rc = rdb_write_collection(&w, &c);
    if (rc == DW_OK) rc = rdb_finish_payload(&w);
  }
  i->vlen = w.out.len <= COMPARED_BYTES && !w.is_ambiguous ? w.out.len : 0;
  i->in_pieces = !i->vlen || i->vlen + c.count * ELEMENT_BYTES > ONE_WRITE_BYTES;
  collection_close(&c);
  if (rc == DW_OK && i->vlen) rc = buf_append(&r->bytes, w.out.data, i->vlen);
  buf_free(&w.out);
  return rc;
}

static int take_item(struct run *r, const dw_iter *it) {
  struct item *i = &r->items[r->n++];
  const struct value_head head = engine_iter_head(it);
  *i = (struct item){.at = r->bytes.len,
                     .collection = engine_iter_type(it) != VALUE_BYTES,
                     .deadline_ms = head.deadline_ms,
                     .expiry_ms = value_expiry_ms(&head)};
  const char *key = dw_iter_key(it, &i->klen), *val = dw_iter_value(it, &i->vlen);
  int rc = buf_append(&r->bytes, key, i->klen);
  if (rc == DW_OK && i->vlen) rc = i->collection ? take_collection(r, i) : buf_append(&r->bytes, val, i->vlen);
  return rc == DW_OK && (r->n == GROUP_KEYS || r->bytes.len >= GROUP_BYTES) ? put_group(r) : rc;
}

int copy_source_keys(struct run *r) {
  dw_iter *it;
  int rc = engine_snapshot_iter(r->snapshot, database_ns(r->db), NULL, false, &it);
  if (rc) return rc;
  for (dw_iter_seek(it, r->opt->prefix, strlen(r->opt->prefix)); rc == DW_OK && dw_iter_valid(it); dw_iter_next(it)) {
    size_t klen;
    const char *key = dw_iter_key(it, &klen);
    if (!copy_has_prefix(r, key, klen)) break;
    const bool is_temporary = erasure_owner_length(key, klen) != klen; /* an earlier restore has left it */
    if (!is_temporary && copy_is_in_slots(r, key, klen)) rc = take_item(r, it);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  return rc == DW_OK && r->n ? put_group(r) : rc;
}
