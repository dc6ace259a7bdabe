/* The stored form of a user, and permission checks against it. No I/O.
 *
 *   NS_USERS  "s"                     -> version:u8 next_id:u32 changes:u64   never deleted once a user exists
 *             "n" id:u32 (big-endian) -> name                                 never deleted
 *             "u" name -> version:u8 id:u32 flags:u8 rights:u8 cost:u8 salt:16 count:u8 count * hash:32 pattern*
 *             "v" name -> version:u8 fingerprint:u64 on:u8 rights:u8 n:u16 n bytes of command rules pattern*
 *             "w" name                                                       never stored
 *             pattern := kind:u8 n:u8 n bytes
 *
 * A commit that changes which keys a user may read deletes "w", as a mark for that user's change feeds.
 *
 * Only a user with command rules (command_rules.h) has a "v" record. Releases without command rules do not read it,
 * so that user's "u" record holds reduced permissions (user_fallback), and "v" holds the real ones. The fingerprint
 * covers the id, the on flag, the permissions and the patterns in "u". If such a release has changed any of these,
 * "v" is out of date and is ignored.
 *
 * A "u" record is valid if and only if: version is 1; the name passes user_name_valid; id >= USER_ID_FIRST; flags
 * and rights have no unknown bit; cost is SCRYPT_COST to SCRYPT_COST_MAX; count <= PASSWORDS_MAX, and 0 with
 * USER_NOPASS; the patterns fill the rest exactly, in at most PATTERNS_BYTES; and each has a kind of 1 to 4 and
 * passes pattern_valid.
 *
 * A hash is scrypt(password, salt, N = 2^cost, r = 8, p = 1). A user's passwords share one salt, so a check costs
 * the same for any number of passwords.
 */
#ifndef DW_USERS_USER_RECORD_H
#define DW_USERS_USER_RECORD_H

#include "replication/server/users/users.h"
#include "wal/base/bytes.h"
#include "wal/format.h"

#define SCRYPT_COST 14u
#define SCRYPT_COST_MAX 16u
#define SALT_BYTES 16u
#define PASSWORDS_MAX 4u
#define PATTERN_MAX 255u
#define PATTERNS_BYTES 4096u
#define COMMAND_RULES_BYTES 1024u

enum user_flags { USER_ON = 1, USER_NOPASS = 2 };
#define PATTERN_CHANNEL 4u /* a pattern kind; key patterns have PERM_READ, PERM_WRITE or both */

struct user_record {
  char name[USER_NAME_BYTES];
  uint32_t id;
  uint8_t flags, rights, cost, passwords;
  uint8_t salt[SALT_BYTES], hash[PASSWORDS_MAX][PASSWORD_HASH_BYTES];
  size_t patterns_n;
  uint8_t patterns[PATTERNS_BYTES]; /* in stored form */
  size_t command_rules_n;
  char command_rules[COMMAND_RULES_BYTES]; /* such as "-@hash +hget +=set ": lower case, each before a space */
};

struct pattern {
  unsigned kind;
  const uint8_t *text;
  size_t n;
};
/* Reads the pattern at offset *at, starting from 0, and advances *at. Returns false at the end. */
bool pattern_next(const struct user_record *, size_t *at, struct pattern *);
bool pattern_valid(const void *, size_t n);   /* 1 to PATTERN_MAX bytes, without white space or zero bytes */
bool user_name_valid(const void *, size_t n); /* 1 to 64 visible ASCII characters, not starting with "(" */

/* Returns true if the user has all these permissions, and the user's patterns grant the read and write ones on this
 * key. */
bool user_may_key(const struct user_record *, unsigned rights, const void *key, size_t n);
bool user_may_every_key(const struct user_record *, unsigned rights);
/* The same two checks without the permissions, for a command that the user has been granted (command_rules.h). */
bool patterns_allow_key(const struct user_record *, unsigned rights, const void *key, size_t n);
bool patterns_allow_every_key(const struct user_record *, unsigned rights);
/* Returns true if patterns of the form TEXT* grant read or write access, or both, to every key with the prefix. */
bool user_covers_prefix(const struct user_record *, unsigned rights, const void *prefix, size_t n);
/* Returns true if both have the same patterns for reading. It ignores their permissions. */
bool user_same_read_patterns(const struct user_record *, const struct user_record *);
bool user_has(const struct user_record *, unsigned rights); /* ignores patterns */
/* Checks only the channel patterns. With `literally`, `channel` is itself a pattern and must equal one of the
 * user's, unless the user has all channels. */
bool user_may_channel(const struct user_record *, const void *channel, size_t n, bool literally);
/* Lets a scan skip ahead from a key that the user may not read. Returns 0 if the next key may be readable, and -1 if
 * no later key is. Otherwise returns the length of `out`, the next key that may be readable. */
int user_skip_keys(const struct user_record *, const void *key, size_t n, uint8_t out[PATTERN_MAX]);
int user_password_index(const struct user_record *,
                        const uint8_t hash[PASSWORD_HASH_BYTES]); /* the index of the hash, or -1 */

/* ---- as stored --------------------------------------------------------------------------------------- */

enum {
  KEY_NAME = 'n',
  KEY_STAMP = USERS_STAMP_KEY,
  KEY_USER = USER_RECORD_KEY,
  KEY_RULES = 'v',
  KEY_READS_CHANGED = 'w'
}; /* first byte of each key */
#define NAME_KEY_BYTES 5u
void name_key(uint32_t id, uint8_t key[NAME_KEY_BYTES]);

int user_encode(const struct user_record *, struct buf *out); /* appends; may return DW_NO_MEMORY */
/* Returns DW_UNSUPPORTED if the record is not valid. Unused bytes of *out are zeroed. */
int user_decode(const void *name, size_t name_n, const void *val, size_t n, struct user_record *out);

/* Appends the "v" record of a user whose "u" record is `fallback`. Returns DW_OK or DW_NO_MEMORY. */
int user_rules_encode(const struct user_record *, const struct user_record *fallback, struct buf *out);
/* Applies a "v" record to a decoded "u" record. Returns DW_OK, DW_STALE if the record is out of date, or DW_UNSUPPORTED
 * if it is not valid. After an error the user is unchanged. */
int user_rules_decode(const void *val, size_t n, struct user_record *);

/* The "s" record. It is valid if and only if it has 13 bytes, version is 1 and next_id >= USER_ID_FIRST. */
struct users_stamp {
  uint32_t next_id;
  uint64_t changes; /* number of commits that have changed users */
};
#define STAMP_BYTES 13u
void stamp_encode(const struct users_stamp *, uint8_t out[STAMP_BYTES]);
int stamp_decode(const void *val, size_t n, struct users_stamp *); /* DW_UNSUPPORTED */

#endif
