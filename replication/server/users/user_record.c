/* See user_record.h. */
#include "replication/server/users/user_record.h"

#include "engine/store/store.h"
#include "replication/server/resp/protocol/glob.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

#define VERSION 1u
#define HEAD_BYTES (9u + SALT_BYTES)
#define RULES_HEAD_BYTES 13u

bool pattern_valid(const void *text, size_t n) {
  const uint8_t *p = text;
  for (size_t i = 0; i < n && i < PATTERN_MAX; i++)
    if (!p[i] || p[i] == ' ' || (p[i] >= '\t' && p[i] <= '\r')) return false;
  return n >= 1 && n <= PATTERN_MAX;
}

bool user_name_valid(const void *name, size_t n) {
  const uint8_t *p = name;
  if (n < 1 || n >= USER_NAME_BYTES || p[0] == '(') return false;
  for (size_t i = 0; i < n; i++)
    if (p[i] < '!' || p[i] > '~') return false;
  return true;
}

bool pattern_next(const struct user_record *u, size_t *at, struct pattern *p) {
  if (*at + 2 > u->patterns_n || *at + 2 + u->patterns[*at + 1] > u->patterns_n) return false;
  *p = (struct pattern){u->patterns[*at], u->patterns + *at + 2, u->patterns[*at + 1]};
  *at += 2 + p->n;
  return true;
}

/* ---- permission checks ------------------------------------------------------------------------------- */

static bool is_star(const struct pattern *p) {
  return p->n == 1 && p->text[0] == '*';
}

bool user_has(const struct user_record *u, unsigned rights) {
  const unsigned has = u->rights | (u->rights & PERM_ADMIN ? PERM_MONITOR : 0u);
  return !(rights & ~has);
}

bool patterns_allow_key(const struct user_record *u, unsigned rights, const void *key, size_t n) {
  unsigned lacks = rights & READ_AND_WRITE;
  struct pattern p;
  for (size_t at = 0; lacks && pattern_next(u, &at, &p);)
    if (p.kind & lacks && (is_star(&p) || resp_glob(p.text, p.n, key, n))) lacks &= ~p.kind;
  return !lacks;
}

bool patterns_allow_every_key(const struct user_record *u, unsigned rights) {
  unsigned lacks = rights & READ_AND_WRITE;
  struct pattern p;
  for (size_t at = 0; lacks && pattern_next(u, &at, &p);)
    if (is_star(&p)) lacks &= ~p.kind;
  return !lacks;
}

bool user_may_key(const struct user_record *u, unsigned rights, const void *key, size_t n) {
  return user_has(u, rights) && patterns_allow_key(u, rights, key, n);
}

bool user_may_every_key(const struct user_record *u, unsigned rights) {
  return user_has(u, rights) && patterns_allow_every_key(u, rights);
}

bool user_covers_prefix(const struct user_record *u, unsigned rights, const void *prefix, size_t n) {
  unsigned lacks = rights & READ_AND_WRITE;
  uint8_t text[PATTERN_MAX];
  struct pattern p;
  for (size_t at = 0; pattern_next(u, &at, &p);) {
    if (!(p.kind & lacks) || p.text[p.n - 1] != '*') continue;
    const size_t len = resp_glob_prefix(p.text, p.n, text, sizeof text);
    const bool is_literal = len == p.n - 1 && !memchr(p.text, '\\', p.n);
    if (is_literal && len <= n && (!len || memcmp(text, prefix, len) == 0)) lacks &= ~p.kind;
  }
  return !lacks;
}

static bool has_read_pattern(const struct user_record *u, const struct pattern *wanted) {
  struct pattern p;
  for (size_t at = 0; pattern_next(u, &at, &p);)
    if (p.kind & PERM_READ && (is_star(&p) || (p.n == wanted->n && memcmp(p.text, wanted->text, p.n) == 0)))
      return true;
  return false;
}

static bool has_read_patterns_of(const struct user_record *u, const struct user_record *other) {
  struct pattern p;
  for (size_t at = 0; pattern_next(other, &at, &p);)
    if (p.kind & PERM_READ && !has_read_pattern(u, &p)) return false;
  return true;
}

bool user_same_read_patterns(const struct user_record *a, const struct user_record *b) {
  return has_read_patterns_of(a, b) && has_read_patterns_of(b, a);
}

bool user_may_channel(const struct user_record *u, const void *channel, size_t n, bool literally) {
  struct pattern p;
  for (size_t at = 0; pattern_next(u, &at, &p);) {
    if (p.kind != PATTERN_CHANNEL) continue;
    if (is_star(&p) || (literally ? p.n == n && memcmp(p.text, channel, n) == 0 : resp_glob(p.text, p.n, channel, n)))
      return true;
  }
  return false;
}

int user_skip_keys(const struct user_record *u, const void *key, size_t n, uint8_t out[PATTERN_MAX]) {
  uint8_t prefix[PATTERN_MAX];
  int nearest = -1;
  struct pattern p;
  for (size_t at = 0; pattern_next(u, &at, &p);) {
    if (!(p.kind & PERM_READ)) continue;
    const size_t len = resp_glob_prefix(p.text, p.n, prefix, sizeof prefix);
    if (!len || (len <= n && memcmp(prefix, key, len) == 0)) return 0;
    if (key_cmp(prefix, len, key, n) < 0 || (nearest > 0 && key_cmp(out, (size_t)nearest, prefix, len) <= 0)) continue;
    memcpy(out, prefix, len);
    nearest = (int)len;
  }
  return nearest;
}

/* The comparison need not be constant-time: a client that does not know the salt cannot choose the hash's bytes. */
int user_password_index(const struct user_record *u, const uint8_t hash[PASSWORD_HASH_BYTES]) {
  for (int i = 0; i < u->passwords; i++)
    if (memcmp(u->hash[i], hash, PASSWORD_HASH_BYTES) == 0) return i;
  return -1;
}

/* ---- as stored --------------------------------------------------------------------------------------- */

void name_key(uint32_t id, uint8_t key[NAME_KEY_BYTES]) {
  key[0] = KEY_NAME;
  for (int i = 0; i < 4; i++) key[1 + i] = (uint8_t)(id >> (24 - 8 * i));
}

int user_encode(const struct user_record *u, struct buf *out) {
  uint8_t head[HEAD_BYTES] = {VERSION, [5] = u->flags, u->rights, u->cost, [HEAD_BYTES - 1] = u->passwords};
  put_u32(head + 1, u->id);
  memcpy(head + 8, u->salt, SALT_BYTES);
  int rc = buf_append(out, head, sizeof head);
  if (rc == DW_OK) rc = buf_append(out, u->hash, (size_t)u->passwords * PASSWORD_HASH_BYTES);
  return rc ? rc : buf_append(out, u->patterns, u->patterns_n);
}

static bool patterns_valid(const struct user_record *u) {
  struct pattern p;
  size_t at = 0;
  while (pattern_next(u, &at, &p))
    if (p.kind < 1 || p.kind > PATTERN_CHANNEL || !pattern_valid(p.text, p.n)) return false;
  return at == u->patterns_n;
}

static bool decode(const uint8_t *p, size_t n, struct user_record *u) {
  if (n < HEAD_BYTES || p[0] != VERSION) return false;
  u->id = get_u32(p + 1);
  u->flags = p[5];
  u->rights = p[6];
  u->cost = p[7];
  memcpy(u->salt, p + 8, SALT_BYTES);
  u->passwords = p[HEAD_BYTES - 1];
  const size_t hashes = (size_t)u->passwords * PASSWORD_HASH_BYTES;
  if (u->id < USER_ID_FIRST || u->flags & ~(USER_ON | USER_NOPASS) || u->rights & ~PERMS_ALL) return false;
  if (u->cost < SCRYPT_COST || u->cost > SCRYPT_COST_MAX) return false;
  if (u->passwords > (u->flags & USER_NOPASS ? 0 : PASSWORDS_MAX)) return false;
  if (n - HEAD_BYTES < hashes || n - HEAD_BYTES - hashes > PATTERNS_BYTES) return false;
  memcpy(u->hash, p + HEAD_BYTES, hashes);
  u->patterns_n = n - HEAD_BYTES - hashes;
  memcpy(u->patterns, p + HEAD_BYTES + hashes, u->patterns_n);
  return patterns_valid(u);
}

int user_decode(const void *name, size_t name_n, const void *val, size_t n, struct user_record *u) {
  memset(u, 0, sizeof *u);
  if (!user_name_valid(name, name_n))
    return dw_fail(DW_UNSUPPORTED, "the store contains a user name that this release does not accept");
  memcpy(u->name, name, name_n);
  if (decode(val, n, u)) return DW_OK;
  return dw_fail(DW_UNSUPPORTED, "only a newer release can read the stored record of user %s", u->name);
}

static uint64_t fingerprint(const struct user_record *u) {
  uint8_t bytes[6 + PATTERNS_BYTES] = {[4] = u->flags & USER_ON, u->rights};
  put_u32(bytes, u->id);
  memcpy(bytes + 6, u->patterns, u->patterns_n);
  return hash64(bytes, 6 + u->patterns_n);
}

int user_rules_encode(const struct user_record *u, const struct user_record *fallback, struct buf *out) {
  uint8_t head[RULES_HEAD_BYTES] = {VERSION, [9] = u->flags & USER_ON, u->rights};
  put_u64(head + 1, fingerprint(fallback));
  put_u16(head + 11, (uint16_t)u->command_rules_n);
  int rc = buf_append(out, head, sizeof head);
  if (rc == DW_OK) rc = buf_append(out, u->command_rules, u->command_rules_n);
  return rc ? rc : buf_append(out, u->patterns, u->patterns_n);
}

/* Checks the syntax only: a newer release may have denied a command that this one does not know. */
static bool command_rules_valid(const uint8_t *p, size_t n) {
  size_t start = 0;
  for (size_t i = 0; i < n; i++) {
    if (p[i] < ' ' || p[i] > '~' || (i == start && p[i] != '+' && p[i] != '-')) return false;
    if (p[i] != ' ') continue;
    if (i - start < 2) return false;
    start = i + 1;
  }
  return n && start == n;
}

static bool decode_rules(const uint8_t *p, size_t n, struct user_record *u) {
  if (n < RULES_HEAD_BYTES || p[0] != VERSION || p[9] & ~USER_ON || p[10] & ~PERMS_ALL) return false;
  const size_t rules_n = get_u16(p + 11), rest = n - RULES_HEAD_BYTES;
  if (rules_n > COMMAND_RULES_BYTES || rules_n > rest || rest - rules_n > PATTERNS_BYTES) return false;
  u->flags = (uint8_t)((u->flags & USER_NOPASS) | p[9]);
  u->rights = p[10];
  u->command_rules_n = rules_n;
  memcpy(u->command_rules, p + RULES_HEAD_BYTES, rules_n);
  u->patterns_n = rest - rules_n;
  memset(u->patterns, 0, sizeof u->patterns);
  memcpy(u->patterns, p + RULES_HEAD_BYTES + rules_n, u->patterns_n);
  return command_rules_valid(p + RULES_HEAD_BYTES, rules_n) && patterns_valid(u);
}

int user_rules_decode(const void *val, size_t n, struct user_record *u) {
  struct user_record full;
  memcpy(&full, u, sizeof full);
  if (!decode_rules(val, n, &full))
    return dw_fail(DW_UNSUPPORTED, "only a newer release can read the command rules of user %s", u->name);
  if (get_u64((const uint8_t *)val + 1) != fingerprint(u)) return DW_STALE;
  memcpy(u, &full, sizeof full);
  return DW_OK;
}

void stamp_encode(const struct users_stamp *s, uint8_t out[STAMP_BYTES]) {
  out[0] = VERSION;
  put_u32(out + 1, s->next_id);
  put_u64(out + 5, s->changes);
}

int stamp_decode(const void *val, size_t n, struct users_stamp *s) {
  const uint8_t *p = val;
  if (n != STAMP_BYTES || p[0] != VERSION || get_u32(p + 1) < USER_ID_FIRST)
    return dw_fail(DW_UNSUPPORTED, "only a newer release can read the stored users");
  *s = (struct users_stamp){get_u32(p + 1), get_u64(p + 5)};
  return DW_OK;
}
