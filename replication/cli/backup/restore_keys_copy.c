/* See restore_keys.h. Each database is processed in two passes, in batches:
 *
 *   keys of the source   GET and PEXPIRETIME read the current state; a key that differs is SET with its expiry time
 *   keys of the cluster  SCAN finds those that the source lacks; they are counted or deleted
 *
 * A collection is compared with DUMP and written with RESTORE. A large one is built in pieces under a temporary key and
 * then renamed. Its stored records are never copied, because their ids belong to the history of the source.
 *
 * With shards, both passes run for each shard, and only for the slots that the source has served.
 *
 * Only differences are written, so an interrupted run can be repeated. If the old value has expired by the cluster's
 * clock, the key is left unchanged, because that value would be gone by now anyway. */
#include "replication/cli/backup/restore_keys.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/collections/field_ttl.h"
#include "engine/core/engine.h"
#include "engine/erasure/record.h"
#include "engine/expiry/ttl.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/erased_keys.h"
#include "replication/cli/interrupt.h"
#include "replication/cli/load/load_value.h"
#include "replication/cli/load/records/cell_text.h"
#include "replication/cli/request.h"
#include "replication/cli/shards/owners.h"
#include "replication/cli/wal/wal.h"
#include "replication/server/config/config.h"
#include "replication/server/rdb/writer.h"
#include "replication/server/resp/client/call.h"
#include "replication/util/error_reply.h"
#include "wal/base/rfc3339.h"

#define TIMEOUT_MS 60000u
#define GROUP_KEYS ERASED_KEYS_MAX
#define GROUP_BYTES (8u << 20)
#define SCAN_COUNT "512" /* this many keys of the maximum length fit into REPLY_BYTES */
#define REPLY_BYTES (DW_MAX_VALUE_BYTES + 64u)
#define COMPARED_BYTES (60u << 20) /* a larger collection is assumed to differ */
#define ONE_WRITE_BYTES (4u << 20) /* a larger collection is written in pieces */
#define ELEMENT_BYTES 64u          /* roughly what the log needs for an element, besides its data */

typedef unsigned long long ull;

/* FATE_UNCHANGED is zero, so a key is written only if it is known to differ. */
enum fate {
  FATE_UNCHANGED,
  FATE_MISSING,
  FATE_DIFFERS,
  FATE_DIFFERS_KEPT,
  FATE_EXPIRED,
  FATE_ERASED,
  FATE_NEWER,
  FATE_DELETED,
  FATE_REFUSED,
  FATES
};

struct item {
  size_t at, klen, vlen; /* key and value in `bytes`; a collection's value is its DUMP payload, or empty if too large */
  uint64_t deadline_ms, expiry_ms; /* the second also covers a hash that ends with its last field */
  enum fate fate;
  bool collection, in_pieces;
};

struct run {
  const struct keys_copy *opt;
  dw_engine *then;
  dw_snapshot *snapshot;
  struct erasure_filter *erasures; /* those of the source */
  struct shard_part source;
  const char *address, *shard;  /* of the primary that is being written to; `shard` may be NULL */
  const struct slot_set *slots; /* those that are restored there */
  bool undid_erasure;
  struct erased_keys primary;
  struct deployment *shards;             /* NULL if the cluster is not a shard */
  struct erased_keys others[MAX_SHARDS]; /* the erasures of each of the shards, apart from the one that is written to */
  struct resp_client *client;
  unsigned db;
  struct item items[GROUP_KEYS];
  size_t n;
  struct buf bytes, out;
  int (*hear)(struct run *, size_t nth, const struct resp_reader *); /* handles the replies to the pending commands */
  size_t asked, heard;
  bool expects_errors; /* `hear` handles error replies */
  struct {
    struct buf name;
    uint64_t count;  /* the elements that it must get */
    bool incomplete; /* it lacks some, or the primary has refused some */
    bool refused;    /* no attempt can succeed */
    bool renamed;
  } temporary; /* the key under which a large collection is being built */
  uint64_t now_ms;
  char cursor[32];
  uint64_t count[FATES];
  struct dw_message first_refusal; /* of a key with FATE_REFUSED */
};

/* ---- requests and replies ---- */

static int refused(const struct run *r, const struct resp_reader *reply) {
  const int shown = reply->text.len < 300 ? (int)reply->text.len : 300;
  const bool has_moved = error_reply_parse(reply->text.data, reply->text.len).rc == DW_WRONG_SHARD;
  return dw_fail(has_moved ? DW_WRONG_SHARD : DW_INVALID, "%s answers: %.*s", r->address, shown, reply->text.data);
}

/* Returns true for a refusal that concerns only this key and that a retry would meet again, as under a merge rule. Such
 * a key is skipped, because it would otherwise keep every run from reaching the keys after it. */
static bool note_refused_key(struct run *r, const struct resp_reader *reply) {
  const int rc = reply->has_error ? error_reply_parse(reply->text.data, reply->text.len).rc : DW_OK;
  if (rc != DW_NOT_HOME && rc != DW_UNSUPPORTED) return false;
  if (r->count[FATE_REFUSED]) return true;
  (void)refused(r, reply);
  r->first_refusal = dw_error_keep();
  return true;
}

static bool is_error(const struct resp_reader *reply, const char *code) {
  return reply->has_error && resp_reader_begins(reply, code);
}

static int on_reply(void *arg, const struct resp_reader *reply) {
  struct run *r = arg;
  if (reply->has_error && !r->expects_errors) return refused(r, reply);
  if (reply->text_cut || r->heard == r->asked)
    return dw_fail(DW_CORRUPT, "%s sent an unexpected or oversized reply", r->address);
  const size_t nth = r->heard++;
  return r->hear ? r->hear(r, nth, reply) : DW_OK;
}

static int ask(struct run *r, size_t argc, const void *const *argv, const size_t *argl) {
  r->asked++;
  return resp_command_append(&r->out, argc, argv, argl);
}

static int ask_about(struct run *r, const char *command, const void *key, size_t klen) {
  return ask(r, 2, (const void *[]){command, key}, (size_t[]){strlen(command), klen});
}

static int ask_to_write(struct run *r, size_t argc, const void *const *argv, const size_t *argl) {
  const size_t at = r->out.len;
  const int rc = ask(r, argc, argv, argl);
  return rc ? rc : erased_keys_guard(&r->primary, &r->out, at);
}

/* Sends the queued commands, and passes each reply to `hear`, which may be NULL. */
static int exchange(struct run *r, int (*hear)(struct run *, size_t, const struct resp_reader *)) {
  int rc = r->out.len ? resp_client_queue(r->client, r->out.data, r->out.len) : DW_OK;
  r->hear = hear;
  while (rc == DW_OK && r->heard < r->asked) rc = resp_client_pump(r->client);
  r->out.len = r->asked = r->heard = 0;
  r->expects_errors = false;
  return rc == DW_OK && interrupt_signal() ? dw_fail(DW_CLOSED, "interrupted by a signal") : rc;
}

static uint64_t number_in(const uint8_t *text, size_t n) { /* 0 if invalid or negative */
  uint64_t v;
  return cell_number((struct slice){text, n}, &v) ? v : 0;
}

static void note(struct run *r, enum fate fate, const uint8_t *key, size_t klen) {
  static const char *const would[FATES] = {
      [FATE_MISSING] = "put back ", [FATE_DIFFERS] = "overwrite", [FATE_DIFFERS_KEPT] = "differs  ",
      [FATE_EXPIRED] = "has ended", [FATE_NEWER] = "is newer ",   [FATE_DELETED] = "delete   "};
  r->count[fate]++;
  if (!r->opt->dry_run || !would[fate]) return;
  printf("%s ", would[fate]);
  cli_print_database(database_ns(r->db));
  cli_print_bytes(key, klen, true);
  putchar('\n');
}

/* ---- keys of the source ---- */

static int hear_time(struct run *r, size_t nth, const struct resp_reader *reply) {
  size_t n, m;
  (void)nth;
  if (resp_reader_elements(reply) != 2) return dw_fail(DW_CORRUPT, "%s sent an invalid reply to TIME", r->address);
  const uint8_t *s = resp_reader_element(reply, 0, &n), *us = resp_reader_element(reply, 1, &m);
  r->now_ms = number_in(s, n) * 1000 + number_in(us, m) / 1000;
  return DW_OK;
}

static int ask_time(struct run *r) {
  return ask(r, 1, (const void *[]){"TIME"}, (size_t[]){4});
}

/* Returns the command that reads the key's current value. */
static const char *read_command(const struct item *i) {
  return !i->collection ? "GET" : i->vlen ? "DUMP" : "EXISTS";
}

/* The replies are TIME, then read_command and PEXPIRETIME for each key. */
static int hear_state(struct run *r, size_t nth, const struct resp_reader *reply) {
  if (nth == 0) return reply->has_error ? refused(r, reply) : hear_time(r, nth, reply);
  struct item *i = &r->items[(nth - 1) / 2];
  const struct buf *text = &reply->text;
  /* These errors mean that the key now has another type, or has become too large for DUMP. */
  if (reply->has_error && !(nth % 2 && is_error(reply, i->collection ? "ERR " : "WRONGTYPE"))) return refused(r, reply);
  const bool same = nth % 2 ? reply->kind == '$' && text->len == i->vlen &&
                                  (!i->vlen || !memcmp(text->data, r->bytes.data + i->at + i->klen, i->vlen))
                            : number_in(text->data, text->len) == i->deadline_ms;
  if (deadline_passed(i->expiry_ms, r->now_ms))
    i->fate = FATE_EXPIRED;
  else if (nth % 2 && (reply->kind == '_' || (reply->kind == ':' && !number_in(text->data, text->len))))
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
  return ask_to_write(r, argc, argv, argl);
}

static int ask_restore(struct run *r, const struct item *i) {
  char deadline[24];
  const uint8_t *key = r->bytes.data + i->at;
  const size_t n = (size_t)snprintf(deadline, sizeof deadline, "%llu", (ull)i->deadline_ms);
  return ask_to_write(r, r->opt->only_missing ? 5 : 6,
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
  else if (note_refused_key(r, reply))
    r->count[FATE_REFUSED]++;
  else if (reply->has_error && !is_error(reply, "BUSYKEY"))
    return refused(r, reply);
  else
    r->count[reply->kind == '_' || reply->has_error ? FATE_DIFFERS_KEPT : r->items[nth].fate]++;
  return DW_OK;
}

static int open_source(struct run *r, const struct item *i, struct collection *c) {
  return collection_open(c, &(struct keyspace){.snapshot = r->snapshot}, database_ns(r->db),
                         (struct slice){r->bytes.data + i->at, i->klen}, VALUE_BYTES);
}

/* Once the source has deleted the keys of an erasure, its values under them are newer than the erasure. */
static bool source_lacks(struct run *r, const char *shard, const struct last_erasure *last) {
  dw_erasure known;
  /* Each shard has its own id for an erasure, so only the time tells whether the source has had that of another one. */
  const bool is_foreign = shard && r->source.name[0] && strcmp(shard, r->source.name) != 0;
  if (is_foreign && last->recorded_ms < r->opt->source_ms) return false;
  return last->id[0] &&
         (dw_erasure_get(r->then, last->id, &known) || (known.remote && known.state == DW_ERASURE_DELETING));
}

/* A shard does not know of the erasures from before it was added, so all shards are asked. */
static int find_erased(struct run *r, const struct slice *keys, size_t n, bool *erased) {
  struct last_erasure last[GROUP_KEYS];
  int rc = erased_keys_ask(&r->primary, keys, n, last);
  for (size_t k = 0; k < n; k++) erased[k] = source_lacks(r, r->shard, &last[k]);
  for (size_t i = 0; rc == DW_OK && r->shard && r->shards && i < r->shards->count; i++) {
    const struct deployed_shard *s = &r->shards->shards[i];
    if (strcmp(s->entry.name, r->shard) == 0) continue;
    if (!r->others[i].address) r->others[i] = (struct erased_keys){.address = s->primary, .command = "restore"};
    rc = erased_keys_ask(&r->others[i], keys, n, last);
    for (size_t k = 0; k < n; k++) erased[k] |= source_lacks(r, s->entry.name, &last[k]);
  }
  return rc;
}

static int hear_piece(struct run *r, size_t nth, const struct resp_reader *reply) {
  (void)nth;
  r->temporary.refused |= note_refused_key(r, reply);
  r->temporary.incomplete |= r->temporary.refused || erased_keys_refusal(reply) != NOT_REFUSED;
  r->temporary.renamed = reply->kind == '+' || number_in(reply->text.data, reply->text.len); /* the rename comes last */
  return reply->has_error && !r->temporary.incomplete ? refused(r, reply) : DW_OK;
}

static int exchange_pieces(struct run *r) {
  r->expects_errors = true;
  return exchange(r, hear_piece);
}

static int send_piece(void *arg, const uint8_t *command, size_t n) {
  struct run *r = arg;
  if (r->temporary.incomplete) return DW_OK;
  int rc = buf_append(&r->out, command, n);
  if (rc == DW_OK) rc = erased_keys_guard(&r->primary, &r->out, r->out.len - n);
  r->asked++;
  return rc || (r->asked < GROUP_KEYS && r->out.len < GROUP_BYTES) ? rc : exchange_pieces(r);
}

static int hear_length(struct run *r, size_t nth, const struct resp_reader *reply) {
  (void)nth;
  if (reply->has_error) return is_error(reply, "NOPERM") ? DW_OK : refused(r, reply);
  r->temporary.incomplete |= number_in(reply->text.data, reply->text.len) < r->temporary.count;
  return DW_OK;
}

/* A flush or a failover can drop the pieces that were written first. A user who may not count them goes without this.
 */
static int check_length(struct run *r, const struct collection *c) {
  static const char *const commands[] = {[VALUE_HASH] = "HLEN",
                                         [VALUE_LIST] = "LLEN",
                                         [VALUE_SET] = "SCARD",
                                         [VALUE_ZSET] = "ZCARD",
                                         [VALUE_STREAM] = "XLEN"};
  const int rc = ask_about(r, commands[c->type], r->temporary.name.data, r->temporary.name.len);
  r->temporary.count = collection_stored_count(c) - field_ttl_count(c); /* the others may have expired */
  r->expects_errors = true;
  return rc ? rc : exchange(r, hear_length);
}

/* Sets temporary.incomplete, and leaves the key unchanged, if a piece was refused or lost. */
static int build_and_rename(struct run *r, struct collection *c) {
  const char *rename = r->opt->only_missing ? "RENAMENX" : "RENAME";
  const struct slice temporary = {r->temporary.name.data, r->temporary.name.len};
  r->temporary.incomplete = r->temporary.refused = false;
  int rc = load_collection(c, temporary, send_piece, r);
  if (rc == DW_OK) rc = exchange_pieces(r);
  if (rc == DW_OK) rc = check_length(r, c);
  if (rc == DW_OK && !r->temporary.incomplete)
    rc = ask_to_write(r, 3, (const void *[]){rename, temporary.data, c->key.data},
                      (size_t[]){strlen(rename), temporary.n, c->key.n});
  if (rc == DW_OK) rc = exchange_pieces(r);
  if (rc == DW_OK) rc = ask_about(r, "DEL", temporary.data, temporary.n);
  r->expects_errors = r->temporary.refused;
  return rc ? rc : exchange(r, NULL);
}

/* Sets *fate unless the attempt must be repeated. */
static int try_in_pieces(struct run *r, const struct item *i, struct collection *c, enum fate *fate) {
  bool erased;
  int rc = find_erased(r, &c->key, 1, &erased);
  if (rc == DW_OK) rc = ask_time(r);
  if (rc || (rc = exchange(r, hear_time))) return rc;
  if (erased)
    *fate = FATE_ERASED;
  else if (deadline_passed(i->expiry_ms, r->now_ms))
    *fate = FATE_EXPIRED;
  else if ((rc = build_and_rename(r, c)) == DW_OK && r->temporary.refused)
    *fate = FATE_REFUSED;
  else if (rc == DW_OK && !r->temporary.incomplete)
    *fate = r->temporary.renamed ? i->fate : FATE_DIFFERS_KEPT;
  return rc;
}

/* A shard renames a key only within its slot, and the suffix keeps the slot only if the key has a hash tag. */
static bool can_rename(const struct run *r, struct slice key) {
  uint8_t name[DW_MAX_KEY_BYTES + sizeof RESTORE_SUFFIX];
  if (!r->shard) return true;
  memcpy(name, key.data, key.n);
  memcpy(name + key.n, RESTORE_SUFFIX, sizeof RESTORE_SUFFIX);
  return key_slot(name, key.n + strlen(RESTORE_SUFFIX)) == key_slot(key.data, key.n);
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

/* Clients never see a partial collection under the key. The temporary key is the key with a suffix, so a permission for
 * a prefix covers both. The next run replaces one that an interrupted run has left. An erasure of a longer prefix
 * covers only the temporary key, so a refused piece makes the work begin again. */
static int put_in_pieces(struct run *r, const struct item *i) {
  enum fate fate = FATES;
  struct collection c;
  int rc = open_source(r, i, &c);
  r->temporary.name.len = 0;
  if (rc == DW_OK) rc = buf_append(&r->temporary.name, c.key.data, c.key.n);
  if (rc == DW_OK) rc = buf_append(&r->temporary.name, RESTORE_SUFFIX, strlen(RESTORE_SUFFIX));
  for (unsigned attempt = 0; rc == DW_OK && fate == FATES; attempt++)
    if ((rc = erased_keys_may_try(attempt)) == DW_OK) rc = try_in_pieces(r, i, &c, &fate);
  if (rc == DW_OK) r->count[fate]++;
  collection_close(&c);
  return rc;
}

/* Removes the items that the cluster has erased, or that the source's own log erases later. */
static int drop_erased(struct run *r) {
  struct slice keys[GROUP_KEYS] = {0};
  bool erased[GROUP_KEYS];
  const size_t n = r->n;
  for (size_t k = 0; k < n; k++) keys[k] = (struct slice){r->bytes.data + r->items[k].at, r->items[k].klen};
  int rc = find_erased(r, keys, n, erased);
  r->n = 0;
  for (size_t k = 0; rc == DW_OK && k < n; k++) {
    enum erasure_verdict verdict;
    rc = erasure_filter_snapshot_key(r->erasures, database_ns(r->db), keys[k], dw_snapshot_lsn(r->snapshot), false,
                                     &verdict);
    if (verdict != DATA_KEPT || erased[k])
      r->count[FATE_ERASED]++;
    else
      r->items[r->n++] = r->items[k];
  }
  return rc;
}

/* Writes each of the items with one command. */
static int put_items(struct run *r) {
  int rc = DW_OK;
  for (unsigned attempt = 0; rc == DW_OK && r->n; attempt++) {
    if (attempt && (rc = erased_keys_may_try(attempt)) == DW_OK) rc = drop_erased(r);
    for (size_t k = 0; rc == DW_OK && k < r->n; k++)
      rc = (r->items[k].collection ? ask_restore : ask_set)(r, &r->items[k]);
    r->n = 0;
    r->expects_errors = true;
    if (rc == DW_OK) rc = exchange(r, hear_set);
  }
  return rc;
}

/* The items in pieces come last, because each of them replaces the mark that the others need. */
static int put_group(struct run *r) {
  struct item large[GROUP_KEYS];
  size_t writes = 0, large_count = 0;
  int rc = drop_erased(r);
  if (rc == DW_OK) rc = ask_time(r);
  for (size_t k = 0; rc == DW_OK && k < r->n; k++) {
    rc = ask_about(r, read_command(&r->items[k]), r->bytes.data + r->items[k].at, r->items[k].klen);
    if (rc == DW_OK) rc = ask_about(r, "PEXPIRETIME", r->bytes.data + r->items[k].at, r->items[k].klen);
  }
  r->expects_errors = true;
  if (rc == DW_OK) rc = exchange(r, hear_state);
  for (size_t k = 0; rc == DW_OK && k < r->n; k++) {
    const struct item i = r->items[k];
    const struct slice key = {r->bytes.data + i.at, i.klen};
    if (r->opt->dry_run || !is_written(&i))
      note(r, i.fate, key.data, key.n);
    else if (i.in_pieces && can_rename(r, key))
      large[large_count++] = i;
    else if (i.in_pieces && !i.vlen)
      refuse_large_key(r, key);
    else
      r->items[writes++] = i;
  }
  r->n = writes;
  if (rc == DW_OK) rc = put_items(r);
  for (size_t k = 0; rc == DW_OK && k < large_count; k++) rc = put_in_pieces(r, &large[k]);
  r->n = r->bytes.len = 0;
  return rc;
}

/* Appends the collection's DUMP payload to `bytes`, unless it is too large to compare. */
static int take_collection(struct run *r, struct item *i) {
  struct rdb_writer w = {0};
  struct collection c;
  int rc = open_source(r, i, &c);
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

static bool has_prefix(const struct run *r, const void *key, size_t klen) {
  const size_t n = strlen(r->opt->prefix);
  return klen >= n && memcmp(key, r->opt->prefix, n) == 0;
}

static bool is_in_slots(const struct run *r, const void *key, size_t klen) {
  return slot_set_has(r->slots, key_slot(key, klen));
}

static int copy_source_keys(struct run *r) {
  dw_iter *it;
  int rc = engine_snapshot_iter(r->snapshot, database_ns(r->db), NULL, false, &it);
  if (rc) return rc;
  for (dw_iter_seek(it, r->opt->prefix, strlen(r->opt->prefix)); rc == DW_OK && dw_iter_valid(it); dw_iter_next(it)) {
    size_t klen;
    const char *key = dw_iter_key(it, &klen);
    if (!has_prefix(r, key, klen)) break;
    const bool is_temporary = erasure_owner_length(key, klen) != klen; /* an earlier restore has left it */
    if (!is_temporary && is_in_slots(r, key, klen)) rc = take_item(r, it);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  return rc == DW_OK && r->n ? put_group(r) : rc;
}

/* ---- keys of the cluster ---- */

static int see_nothing(void *arg, const char *val, size_t n) {
  (void)arg, (void)val, (void)n;
  return DW_OK;
}

/* The reply is the cursor, then keys. The keys to delete are stored with a length prefix for the next exchange. */
static int hear_scan(struct run *r, size_t nth, const struct resp_reader *reply) {
  size_t n = sizeof r->cursor;
  const uint8_t *cursor = resp_reader_elements(reply) ? resp_reader_element(reply, 0, &n) : NULL;
  (void)nth;
  if (!cursor || n >= sizeof r->cursor)
    return dw_fail(DW_CORRUPT, "%s sent a reply to SCAN that has no valid cursor", r->address);
  snprintf(r->cursor, sizeof r->cursor, "%.*s", (int)n, cursor);
  for (size_t k = 1; k < resp_reader_elements(reply); k++) {
    const uint8_t *key = resp_reader_element(reply, k, &n);
    struct value_head head;
    int rc = has_prefix(r, key, n) && is_in_slots(r, key, n)
                 ? engine_snapshot_look(r->snapshot, database_ns(r->db), key, n, &head, see_nothing, NULL)
                 : DW_OK;
    if (rc == DW_NOT_FOUND && r->opt->delete_newer && !r->opt->dry_run) {
      if ((rc = buf_append(&r->bytes, &n, sizeof n)) == DW_OK) rc = buf_append(&r->bytes, key, n);
    } else if (rc == DW_NOT_FOUND) {
      note(r, r->opt->delete_newer ? FATE_DELETED : FATE_NEWER, key, n);
      rc = DW_OK;
    }
    if (rc) return rc;
  }
  return DW_OK;
}

static int hear_deleted(struct run *r, size_t nth, const struct resp_reader *reply) {
  (void)nth;
  if (note_refused_key(r, reply))
    r->count[FATE_REFUSED]++;
  else if (reply->has_error)
    return refused(r, reply);
  else
    r->count[FATE_DELETED] += number_in(reply->text.data, reply->text.len);
  return DW_OK;
}

static int delete_found(struct run *r) {
  int rc = DW_OK;
  for (size_t at = 0, n; rc == DW_OK && at < r->bytes.len; at += sizeof n + n) {
    memcpy(&n, r->bytes.data + at, sizeof n);
    rc = ask_about(r, "DEL", r->bytes.data + at + sizeof n, n);
  }
  r->bytes.len = 0;
  r->expects_errors = true;
  return rc ? rc : exchange(r, hear_deleted);
}

/* Escapes the prefix, so that MATCH takes it literally. */
static int make_pattern(const char *prefix, struct buf *pattern) {
  int rc = DW_OK;
  for (const char *c = prefix; rc == DW_OK && *c; c++) {
    if (strchr("*?[]\\", *c)) rc = buf_append(pattern, "\\", 1);
    if (rc == DW_OK) rc = buf_append(pattern, c, 1);
  }
  return rc ? rc : buf_append(pattern, "*", 1);
}

static int scan_cluster_keys(struct run *r) {
  struct buf pattern = {0};
  int rc = make_pattern(r->opt->prefix, &pattern);
  snprintf(r->cursor, sizeof r->cursor, "0");
  while (rc == DW_OK) {
    rc = ask(r, 6, (const void *[]){"SCAN", r->cursor, "MATCH", pattern.data, "COUNT", SCAN_COUNT},
             (size_t[]){4, strlen(r->cursor), 5, pattern.len, 5, strlen(SCAN_COUNT)});
    if (rc == DW_OK) rc = exchange(r, hear_scan);
    if (rc == DW_OK) rc = delete_found(r);
    if (strcmp(r->cursor, "0") == 0) break;
  }
  buf_free(&pattern);
  return rc;
}

/* ---- the whole run ---- */

static int refuse_other_databases(struct run *r) {
  int rc = DW_OK;
  for (unsigned db = r->opt->first_db ? r->opt->first_db : 1; rc == DW_OK && db <= r->opt->last_db; db++) {
    dw_iter *it;
    size_t klen = 0;
    if ((rc = engine_snapshot_iter(r->snapshot, database_ns(db), NULL, false, &it))) break;
    dw_iter_seek(it, r->opt->prefix, strlen(r->opt->prefix));
    const char *key = dw_iter_valid(it) ? dw_iter_key(it, &klen) : NULL;
    rc = key && has_prefix(r, key, klen)
             ? dw_fail(
                   DW_UNSUPPORTED,
                   "the backup has such keys in database %u, but a sharded deployment has only database 0; use --db 0",
                   db)
             : dw_iter_status(it);
    dw_iter_destroy(it);
  }
  return rc;
}

static int run_databases(void *arg, const char *address, const char *shard, const struct slot_set *slots) {
  struct run *r = arg;
  const unsigned last_db = shard ? 0 : r->opt->last_db;
  r->address = address, r->shard = shard, r->slots = slots;
  r->primary = (struct erased_keys){.address = address, .command = "restore"};
  r->n = r->bytes.len = r->out.len = r->asked = r->heard = 0;
  int rc = shard ? refuse_other_databases(r) : DW_OK;
  if (rc == DW_OK && shard) rc = owners_find(address, TIMEOUT_MS, &r->shards);
  if (rc == DW_OK && shard) printf("restoring %u slots into shard %s\n", slot_set_count(slots), shard);
  if (rc == DW_OK) rc = resp_client_open_bulk(address, TIMEOUT_MS, REPLY_BYTES, on_reply, r, &r->client);
  for (r->db = r->opt->first_db; rc == DW_OK && r->db <= last_db; r->db++) {
    char db[12];
    rc = ask_about(r, "SELECT", db, (size_t)snprintf(db, sizeof db, "%u", r->db));
    if (rc == DW_OK) rc = exchange(r, NULL);
    if (rc == DW_OK) rc = copy_source_keys(r);
    if (rc == DW_OK) rc = scan_cluster_keys(r);
  }
  resp_client_close(r->client);
  r->client = NULL;
  r->undid_erasure |= !erased_keys_close(&r->primary);
  for (size_t i = 0; r->shards && i < r->shards->count; i++) (void)erased_keys_close(&r->others[i]);
  memset(r->others, 0, sizeof r->others);
  deployment_free(r->shards);
  r->shards = NULL;
  return rc;
}

static int run_owners(struct run *r) {
  int rc = shard_part_of_engine(r->then, &r->source);
  if (rc == DW_OK && r->source.name[0])
    printf("the backup has only shard %s, with %u of the %u slots; the keys of other slots are left alone\n",
           r->source.name, r->source.slot_count, SLOT_COUNT);
  if (rc == DW_OK) rc = erasure_filter_create(r->then, &r->erasures);
  if (rc == DW_OK) rc = dw_snapshot_create(r->then, NULL, &r->snapshot);
  return rc ? rc : owners_visit(r->opt->address, TIMEOUT_MS, &r->source.slots, run_databases, r);
}

/* Returns false if no key matched. */
static bool say_counts(const struct run *r) {
  static const char *const says[FATES][2] = {
      [FATE_UNCHANGED] = {"already match the backup", "already match the backup"},
      [FATE_MISSING] = {"were missing and have been restored", "are missing and would be restored"},
      [FATE_DIFFERS] = {"had a different value or expiry time and have been overwritten",
                        "have a different value or expiry time and would be overwritten"},
      [FATE_DIFFERS_KEPT] = {"have a different value or expiry time and were left unchanged",
                             "have a different value or expiry time and would be left unchanged"},
      [FATE_EXPIRED] = {"have expired since the backup and were skipped",
                        "have expired since the backup and would be skipped"},
      [FATE_ERASED] = {"have been erased since the backup and were skipped",
                       "have been erased since the backup and would be skipped"},
      [FATE_NEWER] = {"are not in the backup and were kept (--delete-newer deletes them)",
                      "are not in the backup and would be kept (--delete-newer deletes them)"},
      [FATE_DELETED] = {"are not in the backup and have been deleted", "are not in the backup and would be deleted"},
      [FATE_REFUSED] = {"were refused and are unchanged", "would be refused"}};
  bool any = false;
  for (unsigned f = 0; f < FATES; f++) {
    if (r->count[f]) printf("%llu keys %s\n", (ull)r->count[f], says[f][r->opt->dry_run]);
    any |= r->count[f] != 0;
  }
  return any;
}

int keys_copy_check_primary(const struct keys_copy *opt) {
  struct buf role = {0};
  struct deployment *shards;
  int rc = owners_find(opt->address, TIMEOUT_MS, &shards);
  if (rc == DW_OK && !shards) rc = cli_request(opt->address, TIMEOUT_MS, "ROLE", &role);
  const bool primary = shards || (rc == DW_OK && role.len >= 6 && memcmp(role.data, "master", 6) == 0);
  deployment_free(shards);
  buf_free(&role);
  if (rc) return cli_fail("restore", EXIT_RUNTIME, "%s; nothing was changed", dw_last_error());
  if (primary) return EXIT_OK;
  return cli_fail("restore", EXIT_RUNTIME,
                  "%s is not the primary (`dabbawal status` shows which node is); nothing was changed", opt->address);
}

int keys_copy_run(const char *dir, const struct keys_copy *opt) {
  struct run *r = calloc(1, sizeof *r);
  if (!r || cli_open_read_only(dir, &r->then) != DW_OK) {
    const int code =
        cli_fail("restore", EXIT_RUNTIME, "%s; nothing was changed", r ? dw_last_error() : "out of memory");
    free(r);
    return code;
  }
  r->opt = opt;
  printf("reading the keys as of LSN %llu, except those that had expired by %s\n", (ull)engine_read_point(r->then).lsn,
         rfc3339_format(dw_now_ms(r->then) * 1000000).text);
  int code = EXIT_OK;
  if (run_owners(r) != DW_OK)
    code =
        cli_fail("restore", interrupt_signal() ? 128 + interrupt_signal() : EXIT_RUNTIME,
                 "%s. The restore of the keys is incomplete; run the same command again to finish it", dw_last_error());
  else if (r->count[FATE_REFUSED])
    code = cli_fail("restore", EXIT_RUNTIME,
                    "some keys were refused, and the others were restored. For the first one, %s. Restore a linked key "
                    "with --into its home, correct stock with INCRBY or DECRBY, and set other refused keys by hand",
                    r->first_refusal.text);
  if (!say_counts(r) && code == EXIT_OK)
    code = cli_fail("restore", EXIT_RUNTIME, "no key begins with '%.200s', either in the backup or in the cluster%s",
                    opt->prefix, strchr(opt->prefix, '*') ? ": --keys takes a prefix, not a pattern" : "");
  if (r->undid_erasure && code == EXIT_OK) code = EXIT_RUNTIME;
  erasure_filter_destroy(r->erasures);
  dw_snapshot_destroy(r->snapshot);
  (void)dw_close(r->then);
  buf_free(&r->bytes);
  buf_free(&r->out);
  buf_free(&r->temporary.name);
  free(r);
  return code;
}
