/* See record.h. */
#include "engine/erasure/record.h"

#include <stdlib.h>

#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define VERSION 1u
#define FLAG_LINKED 1u
#define FLAG_REMOTE 2u
#define FLAG_SCOPED 4u
#define FLAG_WIDENED 8u
#define FLAG_EXTENDED 16u /* earlier_peers and the scope follow the peers, where older releases ignore them */
#define FLAG_LINKS_CHECKED 32u
#define FLAG_KEPT_KEYS 64u /* their number ends the record, where older releases ignore it */
#define FLAG_SOURCE_LOST_COMMITS 128u
#define EXTENSION_BYTES 10u
#define PEER_BYTES 9u
#define HASHED_PIECE 64u /* the most that cipher_derive takes */
enum { ID_AT = 8, SECRET_AT = 24, DIGEST_AT = 56, NUMBERS_AT = 88, NUMBERS = 8, PEERS_AT = NUMBERS_AT + 8 * NUMBERS };

size_t erasure_encode(const struct erasure *r, uint8_t out[ERASURE_RECORD_MAX_BYTES]) {
  const uint64_t numbers[NUMBERS] = {r->requested_ms, r->keys,        r->recorded_ms, r->purged_ms,
                                     r->recorded_lsn, r->cleaned_lsn, r->purged_lsn,  r->changed_lsn};
  out[0] = VERSION;
  out[1] = (uint8_t)((r->linked ? FLAG_LINKED : 0) | (r->remote ? FLAG_REMOTE : 0) | (r->scoped ? FLAG_SCOPED : 0) |
                     (r->widened ? FLAG_WIDENED : 0) | (r->links_checked ? FLAG_LINKS_CHECKED : 0) |
                     (r->source_lost_commits ? FLAG_SOURCE_LOST_COMMITS : 0));
  out[2] = (uint8_t)r->stage;
  out[3] = (uint8_t)r->peer_count;
  put_u32(out + 4, r->prefix_len);
  memcpy(out + ID_AT, r->id.b, sizeof r->id.b);
  memcpy(out + SECRET_AT, r->secret, sizeof r->secret);
  memcpy(out + DIGEST_AT, r->digest, sizeof r->digest);
  for (size_t i = 0; i < NUMBERS; i++) put_u64(out + NUMBERS_AT + 8 * i, numbers[i]);
  uint8_t *p = out + PEERS_AT;
  for (uint32_t i = 0; i < r->peer_count; i++, p += PEER_BYTES) {
    put_u64(p, r->peers[i].cluster);
    p[8] = (uint8_t)r->peers[i].stage;
  }
  if (r->scoped || r->earlier_peers) {
    out[1] |= FLAG_EXTENDED;
    put_u64(p, r->earlier_peers);
    put_u16(p + 8, r->scope.n);
    memcpy(p + EXTENSION_BYTES, r->scope.bytes, r->scope.n);
    p += EXTENSION_BYTES + r->scope.n;
  }
  if (!r->kept_keys) return (size_t)(p - out);
  out[1] |= FLAG_KEPT_KEYS;
  put_u64(p, r->kept_keys);
  return (size_t)(p - out) + 8;
}

static int damaged(void) {
  return dw_fail(DW_CORRUPT, "the record of an erasure is damaged");
}

static int decode_extension(const uint8_t *in, size_t n, struct erasure *r) {
  if (n < EXTENSION_BYTES || get_u16(in + 8) > least(n - EXTENSION_BYTES, sizeof r->scope.bytes)) return damaged();
  r->earlier_peers = get_u64(in);
  r->scope.n = get_u16(in + 8);
  memcpy(r->scope.bytes, in + EXTENSION_BYTES, r->scope.n);
  size_t at = 0;
  while (at < r->scope.n) at += 1u + r->scope.bytes[at];
  return at == r->scope.n ? DW_OK : damaged();
}

int erasure_decode(const void *bytes, size_t n, struct erasure *r) {
  const uint8_t *in = bytes;
  *r = (struct erasure){0};
  if (n && in[0] > VERSION) return dw_fail(DW_UNSUPPORTED, "the record of an erasure was written by a newer release");
  if (n < PEERS_AT || !in[0] || in[2] > ERASURE_PURGED || in[3] > ERASURE_MAX_CLUSTERS ||
      n < PEERS_AT + (size_t)in[3] * PEER_BYTES)
    return damaged();
  uint64_t *const numbers[NUMBERS] = {&r->requested_ms, &r->keys,        &r->recorded_ms, &r->purged_ms,
                                      &r->recorded_lsn, &r->cleaned_lsn, &r->purged_lsn,  &r->changed_lsn};
  r->linked = in[1] & FLAG_LINKED;
  r->remote = in[1] & FLAG_REMOTE;
  r->stage = (enum erasure_stage)in[2];
  r->prefix_len = get_u32(in + 4);
  memcpy(r->id.b, in + ID_AT, sizeof r->id.b);
  memcpy(r->secret, in + SECRET_AT, sizeof r->secret);
  memcpy(r->digest, in + DIGEST_AT, sizeof r->digest);
  for (size_t i = 0; i < NUMBERS; i++) *numbers[i] = get_u64(in + NUMBERS_AT + 8 * i);
  for (const uint8_t *p = in + PEERS_AT; r->peer_count < in[3]; p += PEER_BYTES) {
    if (p[8] > ERASURE_PURGED) return damaged();
    r->peers[r->peer_count++] = (struct erasure_peer){get_u64(p), (enum erasure_stage)p[8]};
  }
  r->widened = in[1] & FLAG_WIDENED;
  r->links_checked = in[1] & FLAG_LINKS_CHECKED;
  r->source_lost_commits = in[1] & FLAG_SOURCE_LOST_COMMITS;
  size_t at = PEERS_AT + (size_t)in[3] * PEER_BYTES;
  if (in[1] & FLAG_EXTENDED) {
    r->scoped = in[1] & FLAG_SCOPED;
    const int rc = decode_extension(in + at, n - at, r);
    if (rc) return rc;
    at += EXTENSION_BYTES + r->scope.n;
  }
  if (!(in[1] & FLAG_KEPT_KEYS)) return DW_OK;
  if (n - at < 8) return damaged();
  r->kept_keys = get_u64(in + at);
  return DW_OK;
}

bool erasure_id_text_ends(const char *id_in_hex, const char *suffix) {
  char wanted[33];
  const struct hash128 id = erasure_id_with((struct hash128){{0}}, suffix);
  hash128_hex(&id, wanted);
  return strlen(id_in_hex) == 32 && strcmp(id_in_hex + 16, wanted + 16) == 0;
}

enum erasure_stage erasure_peer_stage(const struct erasure *r, uint64_t cluster) {
  for (uint32_t i = 0; i < r->peer_count; i++)
    if (r->peers[i].cluster == cluster) return r->peers[i].stage;
  return ERASURE_RECEIVED;
}

bool erasure_raise_peer(struct erasure *r, uint64_t cluster, enum erasure_stage stage) {
  uint32_t i = 0;
  while (i < r->peer_count && r->peers[i].cluster != cluster) i++;
  if (i == ERASURE_MAX_CLUSTERS || stage <= erasure_peer_stage(r, cluster)) return false;
  r->peers[i] = (struct erasure_peer){cluster, stage};
  r->peer_count += i == r->peer_count;
  return true;
}

/* ---- the scope ------------------------------------------------------------------------------------- */

static bool in_scope(const struct erasure *r, const void *key, size_t klen) {
  const uint8_t *s = r->scope.bytes;
  for (size_t at = 0; at < r->scope.n; at += 1u + s[at])
    if (s[at] <= klen && memcmp(s + at + 1, key, s[at]) == 0) return true;
  return !r->scoped;
}

static bool append_prefix(struct erasure_scope *s, const void *prefix, size_t n) {
  if (s->n + 1 + n > sizeof s->bytes) return false;
  s->bytes[s->n] = (uint8_t)n;
  memcpy(s->bytes + s->n + 1, prefix, n);
  s->n = (uint16_t)(s->n + 1 + n);
  return true;
}

static bool extends(const uint8_t *entry, dw_bytes prefix) {
  return entry[0] >= prefix.size && (!prefix.size || memcmp(entry + 1, prefix.data, prefix.size) == 0);
}

enum erasure_widening erasure_widen(struct erasure *r, dw_bytes prefix, uint64_t earlier_peers) {
  const uint8_t *s = r->scope.bytes;
  const bool spares = earlier_peers != 0, spared = r->earlier_peers != 0;
  struct erasure_scope others = {0};
  if (in_scope(r, prefix.data, prefix.size) && (spares || !spared)) return SCOPE_UNCHANGED;
  for (size_t at = 0; at < r->scope.n; at += 1u + s[at])
    if (!extends(s + at, prefix)) (void)append_prefix(&others, s + at + 1, s[at]);
  const bool has_others = r->scoped ? others.n != 0 : prefix.size != 0;
  if (spares != spared && (spares ? r->scope.n != 0 : has_others)) return SCOPE_REFUSED;
  if (prefix.size && !append_prefix(&others, prefix.data, prefix.size)) return SCOPE_REFUSED;
  r->scope = others;
  r->scoped = prefix.size != 0;
  r->earlier_peers = spares ? r->earlier_peers | earlier_peers : 0;
  return SCOPE_GROWN;
}

int erasure_each_carried(const struct erasure *r, const dw_bytes *prefixes, size_t count,
                         int (*visit)(void *, dw_bytes), void *arg) {
  const uint8_t *s = r->scope.bytes;
  int rc = DW_OK;
  for (const dw_bytes *p = prefixes; rc == DW_OK && p < prefixes + count; p++) {
    if (in_scope(r, p->data, p->size)) rc = visit(arg, *p);
    for (size_t at = 0; rc == DW_OK && at < r->scope.n; at += 1u + s[at])
      if (s[at] > p->size && extends(s + at, *p)) rc = visit(arg, (dw_bytes){s + at + 1, s[at]});
  }
  return rc;
}

struct hash128 erasure_part_id(const struct erasure *r, dw_bytes prefix, bool spares) {
  uint8_t head[sizeof r->digest + 9];
  memcpy(head, r->digest, sizeof r->digest);
  put_u64(head + sizeof r->digest, r->requested_ms);
  head[sizeof head - 1] = spares;
  return hash128_pair(head, sizeof head, prefix.data, prefix.size);
}

/* ---- matching -------------------------------------------------------------------------------------- */

/* The HMAC of each piece of the name is the key for the next piece. */
static int hash_name(const struct erasure *r, const uint8_t *name, size_t n, uint8_t out[CIPHER_KEY_BYTES]) {
  uint8_t key[CIPHER_KEY_BYTES];
  int rc = cipher_load();
  memcpy(out, r->secret, CIPHER_KEY_BYTES);
  for (size_t at = 0; rc == DW_OK && at < n; at += HASHED_PIECE) {
    const char *purpose = n - at > HASHED_PIECE ? "erasure" : r->prefix_len ? "erased prefix" : "erased key";
    memcpy(key, out, sizeof key);
    rc = cipher_derive(key, purpose, name + at, least(n - at, (size_t)HASHED_PIECE), out);
  }
  return rc;
}

int erasure_set_name(struct erasure *r, const void *name, size_t n, bool prefix) {
  r->prefix_len = prefix ? (uint32_t)n : 0;
  return hash_name(r, name, n, r->digest);
}

bool erasure_may_match(const struct erasure *r, dw_bytes prefix) {
  uint8_t digest[CIPHER_KEY_BYTES];
  return !r->prefix_len || prefix.size < r->prefix_len || hash_name(r, prefix.data, r->prefix_len, digest) != DW_OK ||
         memcmp(digest, r->digest, sizeof digest) == 0;
}

bool erasure_is_repeated_by(const struct erasure *r, const struct erasure *later) {
  const uint8_t *s = r->scope.bytes;
  if (later->requested_ms <= r->requested_ms || later->stage < ERASURE_CLEANED ||
      memcmp(later->digest, r->digest, sizeof r->digest) != 0)
    return false;
  for (size_t at = 0; at < r->scope.n; at += 1u + s[at])
    if (!in_scope(later, s + at + 1, s[at])) return false;
  return r->scoped || !later->scoped;
}

int erasure_set_add(struct erasure_set *s, const struct erasure *r) {
  s->sorted = false;
  return buf_append(&s->bytes, r, sizeof *r);
}

_Static_assert(offsetof(struct erasure, id) == 0, "by_id compares an id with a record");

static int by_id(const void *a, const void *b) {
  return memcmp(a, b, sizeof(struct hash128));
}

void erasure_set_sort_by_id(struct erasure_set *s) {
  s->sorted = false;
  if (s->bytes.len) qsort(s->bytes.data, erasure_set_count(s), sizeof(struct erasure), by_id);
}

const struct erasure *erasure_set_find(const struct erasure_set *s, const struct hash128 *id) {
  return s->bytes.len ? bsearch(id, s->bytes.data, erasure_set_count(s), sizeof(struct erasure), by_id) : NULL;
}

/* Erasures of one group give a key the same digest. */
static int compare_groups(const struct erasure *a, const struct erasure *b) {
  if (a->prefix_len != b->prefix_len) return a->prefix_len < b->prefix_len ? -1 : 1;
  return memcmp(a->secret, b->secret, sizeof a->secret);
}

static int compare(const void *x, const void *y) {
  const struct erasure *a = x, *b = y;
  int order = compare_groups(a, b);
  if (!order) order = memcmp(a->digest, b->digest, sizeof a->digest);
  return order ? order : (a->requested_ms > b->requested_ms) - (a->requested_ms < b->requested_ms);
}

/* Returns the end of the erasures from `first` on that are in its group and, unless `digest` is NULL, have a digest up
 * to that one. */
static size_t upper_bound(const struct erasure_set *s, size_t first, const uint8_t *digest) {
  size_t low = first, high = erasure_set_count(s);
  while (low < high) {
    const size_t middle = low + (high - low) / 2;
    const struct erasure *r = erasure_set_at(s, middle);
    if (compare_groups(r, erasure_set_at(s, first)) || (digest && memcmp(r->digest, digest, sizeof r->digest) > 0))
      high = middle;
    else
      low = middle + 1;
  }
  return low;
}

size_t erasure_owner_length(const void *key, size_t klen) {
  const size_t n = strlen(RESTORE_SUFFIX);
  return klen > n && memcmp((const char *)key + klen - n, RESTORE_SUFFIX, n) == 0 ? klen - n : klen;
}

struct matching {
  struct erasure_set *set;
  const uint8_t *key;
  size_t klen;
  void (*visit)(void *arg, struct erasure *);
  void *arg;
};

/* Visits the erasures of the group at `first` whose name is the first n bytes of the key. */
static int match_group(const struct matching *m, size_t first, size_t n) {
  const struct erasure_set *s = m->set;
  uint8_t digest[CIPHER_KEY_BYTES];
  const int rc = hash_name(erasure_set_at(s, first), m->key, n, digest);
  if (rc) return rc;
  for (size_t end = upper_bound(s, first, digest);
       end > first && memcmp(erasure_set_at(s, end - 1)->digest, digest, sizeof digest) == 0; end--)
    if (in_scope(erasure_set_at(s, end - 1), m->key, m->klen)) m->visit(m->arg, erasure_set_at(s, end - 1));
  return DW_OK;
}

int erasure_set_each_match(struct erasure_set *s, const void *key, size_t klen, void (*visit)(void *, struct erasure *),
                           void *arg) {
  const struct matching m = {s, key, klen, visit, arg};
  const size_t count = erasure_set_count(s), owner_length = erasure_owner_length(key, klen);
  int rc = DW_OK;
  if (!s->sorted && count) qsort(s->bytes.data, count, sizeof(struct erasure), compare);
  s->sorted = true;
  for (size_t first = 0; rc == DW_OK && klen && first < count; first = upper_bound(s, first, NULL)) {
    const size_t prefix_len = erasure_set_at(s, first)->prefix_len;
    if (prefix_len > klen) break;
    rc = match_group(&m, first, prefix_len ? prefix_len : klen);
    if (rc == DW_OK && !prefix_len && owner_length < klen) rc = match_group(&m, first, owner_length);
  }
  return rc;
}

static void keep_latest(void *arg, struct erasure *r) {
  struct erasure **found = arg;
  if (!*found || r->requested_ms > (*found)->requested_ms) *found = r;
}

int erasure_set_match(struct erasure_set *s, const void *key, size_t klen, struct erasure **found) {
  *found = NULL;
  return erasure_set_each_match(s, key, klen, keep_latest, (void *)found);
}
