/* Builds a large collection under a temporary key, and then renames it. See restore_keys_state.h. */
#include "engine/collections/field_ttl.h"
#include "engine/erasure/record.h"
#include "engine/expiry/ttl.h"
#include "replication/cli/backup/restore_keys_state.h"
#include "replication/cli/load/load_value.h"

static int hear_piece(struct run *r, size_t nth, const struct resp_reader *reply) {
  (void)nth;
  r->temporary.refused |= copy_note_refused_key(r, reply);
  r->temporary.incomplete |= r->temporary.refused || erased_keys_refusal(reply) != NOT_REFUSED;
  r->temporary.renamed =
      reply->kind == '+' || copy_number(reply->text.data, reply->text.len); /* the rename comes last */
  return reply->has_error && !r->temporary.incomplete ? copy_fail_reply(r, reply) : DW_OK;
}

static int exchange_pieces(struct run *r) {
  r->expects_errors = true;
  return copy_exchange(r, hear_piece);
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
  if (reply->has_error) return copy_reply_is(reply, "NOPERM") ? DW_OK : copy_fail_reply(r, reply);
  r->temporary.incomplete |= copy_number(reply->text.data, reply->text.len) < r->temporary.count;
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
  const int rc = copy_ask_about(r, commands[c->type], r->temporary.name.data, r->temporary.name.len);
  r->temporary.count = collection_stored_count(c) - field_ttl_count(c); /* the others may have expired */
  r->expects_errors = true;
  return rc ? rc : copy_exchange(r, hear_length);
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
    rc = copy_ask_to_write(r, 3, (const void *[]){rename, temporary.data, c->key.data},
                           (size_t[]){strlen(rename), temporary.n, c->key.n});
  if (rc == DW_OK) rc = exchange_pieces(r);
  if (rc == DW_OK) rc = copy_ask_about(r, "DEL", temporary.data, temporary.n);
  r->expects_errors = r->temporary.refused;
  return rc ? rc : copy_exchange(r, NULL);
}

/* Sets *fate unless the attempt must be repeated. */
static int try_in_pieces(struct run *r, const struct item *i, struct collection *c, enum fate *fate) {
  bool erased;
  int rc = copy_find_erased(r, &c->key, 1, &erased);
  if (rc == DW_OK) rc = copy_ask_time(r);
  if (rc || (rc = copy_exchange(r, copy_hear_time))) return rc;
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
bool copy_can_rename(const struct run *r, struct slice key) {
  uint8_t name[DW_MAX_KEY_BYTES + sizeof RESTORE_SUFFIX];
  if (!r->shard) return true;
  memcpy(name, key.data, key.n);
  memcpy(name + key.n, RESTORE_SUFFIX, sizeof RESTORE_SUFFIX);
  return key_slot(name, key.n + strlen(RESTORE_SUFFIX)) == key_slot(key.data, key.n);
}

/* Clients never see a partial collection under the key. The temporary key is the key with a suffix, so a permission for
 * a prefix covers both. The next run replaces one that an interrupted run has left. An erasure of a longer prefix
 * covers only the temporary key, so a refused piece makes the work begin again. */
int copy_put_in_pieces(struct run *r, const struct item *i) {
  enum fate fate = FATES;
  struct collection c;
  int rc = copy_open_collection(r, i, &c);
  r->temporary.name.len = 0;
  if (rc == DW_OK) rc = buf_append(&r->temporary.name, c.key.data, c.key.n);
  if (rc == DW_OK) rc = buf_append(&r->temporary.name, RESTORE_SUFFIX, strlen(RESTORE_SUFFIX));
  for (unsigned attempt = 0; rc == DW_OK && fate == FATES; attempt++)
    if ((rc = erased_keys_may_try(attempt)) == DW_OK) rc = try_in_pieces(r, i, &c, &fate);
  if (rc == DW_OK) r->count[fate]++;
  collection_close(&c);
  return rc;
}
