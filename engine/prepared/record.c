/* See record.h. */
#include "engine/prepared/record.h"

#include <stdlib.h>

#include "engine/store/store.h"
#include "engine/txn/token_internal.h"
#include "wal/base/status.h"

#define VERSION 1u
#define OUTCOME_BYTES 11u
#define FIXED_BYTES 70u

struct prepared_key prepared_key(enum prepared_kind kind, const dw_token *id) {
  struct prepared_key key = {{(uint8_t)kind}};
  memcpy(key.bytes + 1, id, sizeof *id);
  return key;
}

static int corrupt(void) {
  return dw_fail(DW_CORRUPT, "the stored record of a prepared transaction is damaged");
}

/* ---- the record ------------------------------------------------------------------------------------ */

enum prepared_kind prepared_kind_of(const struct prepared_record *r) {
  return r->state == DW_TXN_PREPARED ? KIND_PREPARED : r->unconfirmed ? KIND_UNCONFIRMED : KIND_OUTCOME;
}

int prepared_record_encode(const struct prepared_record *r, struct buf *out) {
  uint8_t fixed[FIXED_BYTES] = {VERSION, (uint8_t)r->state, (uint8_t)r->flags};
  put_u64(fixed + 3, r->finished_ms);
  if (prepared_kind_of(r) == KIND_OUTCOME) return buf_append(out, fixed, OUTCOME_BYTES);
  put_u64(fixed + 11, r->prepared_ms);
  put_u64(fixed + 19, r->unconfirmed);
  put_u32(fixed + 27, r->writer);
  fixed[31] = r->participant;
  fixed[32] = r->participants;
  memcpy(fixed + 33, &r->cluster, sizeof r->cluster);
  memcpy(fixed + 49, &r->decider, sizeof r->decider);
  fixed[65] = r->policy.mode;
  fixed[66] = r->policy.acks;
  fixed[67] = r->policy.regions;
  fixed[68] = r->copies.acks;
  fixed[69] = r->copies.regions;
  int rc = buf_append(out, fixed, sizeof fixed);
  if (rc == DW_OK) rc = append_with_length(out, r->remotes);
  if (rc == DW_OK) rc = append_with_length(out, r->user);
  if (rc == DW_OK) rc = append_with_length(out, r->credentials);
  return rc ? rc : append_slice(out, r->locks);
}

static bool take_text(struct slice *in, struct slice *text, size_t cap) {
  return take_bytes(in, text) && text->n < cap && !memchr(text->data, 0, text->n);
}

int prepared_record_decode(struct slice in, struct prepared_record *r) {
  const uint8_t *p = in.data;
  if (in.n && p[0] > VERSION)
    return dw_fail(DW_UNSUPPORTED, "the record of a prepared transaction was stored by a newer release");
  if (in.n < OUTCOME_BYTES || !p[0] || p[1] == DW_TXN_UNKNOWN || p[1] > DW_TXN_FORGOTTEN) return corrupt();
  *r = (struct prepared_record){.state = (dw_txn_state)p[1], .flags = p[2], .finished_ms = get_u64(p + 3)};
  if (in.n == OUTCOME_BYTES && r->state != DW_TXN_PREPARED) return DW_OK;
  if (in.n < FIXED_BYTES) return corrupt();
  r->prepared_ms = get_u64(p + 11);
  r->unconfirmed = get_u64(p + 19);
  r->writer = get_u32(p + 27);
  r->participant = p[31];
  r->participants = p[32];
  memcpy(&r->cluster, p + 33, sizeof r->cluster);
  memcpy(&r->decider, p + 49, sizeof r->decider);
  r->policy = (struct write_policy){p[65], p[66], p[67]};
  r->copies = (struct chosen_copies){p[68], p[69]};
  in = (struct slice){p + FIXED_BYTES, in.n - FIXED_BYTES};
  if (r->participants > DW_MAX_PARTICIPANTS || (r->participant && r->participant >= r->participants) ||
      r->copies.acks > DW_MAX_ACKS || r->copies.regions >= DW_MAX_REGIONS ||
      r->state != (r->unconfirmed ? DW_TXN_COMMITTED : DW_TXN_PREPARED) ||
      !take_text(&in, &r->remotes, DW_LINK_REMOTES_BYTES) || !take_text(&in, &r->user, DW_LINK_NAME_BYTES) ||
      !take_text(&in, &r->credentials, DW_LINK_NAME_BYTES))
    return corrupt();
  r->locks = in;
  for (struct key_lock l; key_lock_next(&in, &l);) continue;
  return in.n ? corrupt() : DW_OK;
}

/* ---- the writes ------------------------------------------------------------------------------------ */

int prepared_writes_encode(struct slice extension, struct slice first, struct slice second, struct buf *out) {
  int rc = append_with_length(out, extension);
  if (rc == DW_OK) rc = append_slice(out, first);
  return rc ? rc : append_slice(out, second);
}

int prepared_writes_decode(struct slice in, struct wal_commit *c) {
  struct slice extension;
  struct wal_ext item;
  struct wal_op op;
  if (in.n > WAL_MAX_COMMIT_BYTES || !take_bytes(&in, &extension) || extension.n > WAL_MAX_EXTENSION_BYTES)
    return corrupt();
  *c = (struct wal_commit){0, in.data, (uint32_t)in.n, extension.data, (uint32_t)extension.n};
  for (size_t at = 0; at < extension.n;)
    if (commit_next_ext(c, &at, &item)) return corrupt();
  for (size_t at = 0; at < in.n; c->op_count++)
    if (body_next_op(in.data, in.n, &at, &op)) return corrupt();
  return DW_OK;
}

/* ---- ids as text ----------------------------------------------------------------------------------- */

static const char digits[] = "0123456789abcdef";

struct prepared_id_text prepared_id_text(const dw_token *id) {
  struct prepared_id_text out = {""};
  char *p = out.text;
  for (size_t i = 0; i < sizeof id->bytes; i++) {
    if (i == 4 || i == 6 || i == 8 || i == 10) *p++ = '-';
    *p++ = digits[id->bytes[i] >> 4];
    *p++ = digits[id->bytes[i] & 15];
  }
  return out;
}

int cluster_id_parse(const char *text, struct hash128 *id) {
  *id = (struct hash128){{0}};
  if (strnlen(text, DW_CLUSTER_ID_BYTES) != DW_CLUSTER_ID_BYTES - 1 || text[strspn(text, digits)])
    return dw_fail(DW_INVALID, "the decider must be a cluster id of 32 lower-case hex digits");
  for (size_t i = 0; text[i]; i++) id->b[i / 2] = (uint8_t)(id->b[i / 2] << 4 | (strchr(digits, text[i]) - digits));
  return DW_OK;
}

dw_token prepared_lasting_token(const dw_token *id) {
  const struct hash128 hash = hash128(id->bytes, sizeof id->bytes);
  dw_token token;
  memcpy(token.bytes, &hash, sizeof token.bytes);
  token_stamp(&token, token_ms(id->bytes) + DW_PREPARED_ID_MS);
  return token;
}
