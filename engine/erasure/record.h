/* The record of an erasure, and the test whether it covers a key. No I/O. engine/erasure/README.md has the layout.
 *
 * A record has a keyed hash of the key or prefix instead of its name. Linked clusters and the archive get the same
 * bytes as the store. */
#ifndef DW_ENGINE_ERASURE_RECORD_H
#define DW_ENGINE_ERASURE_RECORD_H

#include "dabbawal_links.h"
#include "wal/base/bytes.h"
#include "wal/base/hash.h"
#include "wal/crypto/cipher.h"

#define ERASURE_MAX_CLUSTERS 64u
#define ERASURE_SCOPE_BYTES 272u
#define ERASURE_RECORD_MAX_BYTES 1024u

/* How far one cluster has got. The numbers are stored. */
enum erasure_stage {
  ERASURE_RECEIVED, /* the record came from a link or an archive; older values may still be visible */
  ERASURE_DELETED,  /* the keys are deleted */
  ERASURE_CLEANED,  /* so are all other records that held them; no later commit names them */
  ERASURE_PURGED    /* no node's files hold them */
};

struct erasure {
  struct hash128 id;
  uint8_t secret[CIPHER_KEY_BYTES], digest[CIPHER_KEY_BYTES];
  uint32_t prefix_len; /* 0 for a single key */
  bool linked;         /* it may cover linked keys, so links carry it */
  uint64_t requested_ms;
  /* The most keys that any one cluster has kept although it had changed them before it had the erasure. */
  uint64_t kept_keys;

  /* These describe the cluster that stores the record. */
  bool remote;              /* it was requested in another cluster */
  bool source_lost_commits; /* this cluster had commits that the record's sender had lost */
  enum erasure_stage stage;
  uint64_t keys, recorded_ms, purged_ms;
  dw_lsn recorded_lsn, cleaned_lsn, purged_lsn, changed_lsn;

  /* A remote erasure covers only the keys that the links on its way here can carry. */
  bool scoped;  /* it is limited to the prefixes in `scope`, which may be none */
  bool widened; /* another link has added to them */
  struct erasure_scope {
    uint16_t n;
    uint8_t bytes[ERASURE_SCOPE_BYTES]; /* (length:u8 prefix)* */
  } scope;
  /* Not 0 if it was requested before a link on its way here existed. It then has a bit for each of the peers that had
   * it before that link, and spares the values of all other clusters. */
  uint64_t earlier_peers;
  bool links_checked; /* false if an older release has written the record, so that earlier_peers may be missing */

  uint32_t peer_count;
  struct erasure_peer {
    uint64_t cluster;
    enum erasure_stage stage;
  } peers[ERASURE_MAX_CLUSTERS];
};

/* Shards have three special kinds of records, whose ids end with these texts. README.md describes them. */
#define PURGE_ID_SUFFIX "no keys."
#define INHERITED_ID_SUFFIX "earlier."
#define REMOVAL_ID_SUFFIX "removed."
static inline bool erasure_id_ends(const struct hash128 *id, const char *suffix) {
  return memcmp(id->b + 8, suffix, 8) == 0;
}
static inline struct hash128 erasure_id_with(struct hash128 id, const char *suffix) {
  memcpy(id.b + 8, suffix, 8);
  return id;
}
bool erasure_id_text_ends(const char *id_in_hex, const char *suffix);
static inline bool erasure_id_is_purge(const struct hash128 *id) {
  return erasure_id_ends(id, PURGE_ID_SUFFIX);
}
static inline bool erasure_id_is_special(const struct hash128 *id) {
  return erasure_id_is_purge(id) || erasure_id_ends(id, INHERITED_ID_SUFFIX) || erasure_id_ends(id, REMOVAL_ID_SUFFIX);
}

size_t erasure_encode(const struct erasure *, uint8_t out[ERASURE_RECORD_MAX_BYTES]);
int erasure_decode(const void *, size_t n, struct erasure *); /* Errors: DW_CORRUPT, DW_UNSUPPORTED */

enum erasure_stage erasure_peer_stage(const struct erasure *, uint64_t cluster);
/* Raises a linked cluster's stage. Returns true if the record has changed. */
bool erasure_raise_peer(struct erasure *, uint64_t cluster, enum erasure_stage);

/* Visits the prefixes of the keys that the erasure covers and a link with these prefixes carries. */
int erasure_each_carried(const struct erasure *, const dw_bytes *prefixes, size_t count,
                         int (*visit)(void *arg, dw_bytes prefix), void *arg);
enum erasure_widening {
  SCOPE_UNCHANGED,
  SCOPE_GROWN,
  SCOPE_REFUSED /* the record has no room, or would spare the wrong values; the prefix needs a record of its own */
};
/* Adds a prefix, for which the erasure has these earlier_peers. The scope never covers more than was added. */
enum erasure_widening erasure_widen(struct erasure *, dw_bytes prefix, uint64_t earlier_peers);
/* Returns the id for the record of a refused prefix. All clusters get the same one, so links cannot multiply them. */
struct hash128 erasure_part_id(const struct erasure *, dw_bytes prefix, bool spares);
/* Returns false if the hash shows that no key with this prefix is erased. */
bool erasure_may_match(const struct erasure *, dw_bytes prefix);

/* Returns true if `later` has deleted all keys that the erasure covers once more. */
bool erasure_is_repeated_by(const struct erasure *, const struct erasure *later);

/* Sets the digest and prefix_len from the secret. Errors: those of cipher_load. */
int erasure_set_name(struct erasure *, const void *name, size_t n, bool prefix);

/* A restore builds a large collection under its key with this suffix. The erasure of a key covers that copy too. */
#define RESTORE_SUFFIX ":dabbawal-restore"
/* Returns the length of the key without that suffix, or klen if it has none. */
size_t erasure_owner_length(const void *key, size_t klen);

/* A list of erasures. Zero-initialize it, and release it with buf_free. */
struct erasure_set {
  struct buf bytes;
  bool sorted;
};
static inline struct erasure *erasure_set_at(const struct erasure_set *s, size_t i) {
  return (struct erasure *)(void *)s->bytes.data + i;
}
static inline size_t erasure_set_count(const struct erasure_set *s) {
  return s->bytes.len / sizeof(struct erasure);
}
int erasure_set_add(struct erasure_set *, const struct erasure *);
void erasure_set_sort_by_id(struct erasure_set *);
/* The set must be sorted by id. Returns NULL if it lacks the id. */
const struct erasure *erasure_set_find(const struct erasure_set *, const struct hash128 *id);
/* Sets *found to the latest erasure that covers the key, or to NULL. It reorders the set, and costs one hash for each
 * different pair of secret and prefix length. Errors: those of cipher_load. */
int erasure_set_match(struct erasure_set *, const void *key, size_t klen, struct erasure **found);
/* Likewise, but calls `visit` with each erasure that covers the key. */
int erasure_set_each_match(struct erasure_set *, const void *key, size_t klen,
                           void (*visit)(void *arg, struct erasure *), void *arg);

#endif
