/* Fuzzes a user's stored record and the rules of ACL SETUSER.
 *
 * Checked: an accepted record encodes back to the same bytes; any user that rules produce can be stored and read again;
 * a refused rule changes nothing; applying the output of ACL LIST as rules gives the same permissions; a scan skips no
 * key that the user may read; the fallback for older releases allows no denied command.
 *
 * The input is parsed as a record, then as space-separated words, each of which is used as a rule and as a key. */
#include "engine/store/store.h"
#include "fuzz/support/fuzz.h"
#include "replication/server/resp/access/command_catalog.h"
#include "replication/server/users/acl_rules.h"
#include "wal/base/hash.h"

#define WORDS_MAX 64u

static int no_salt(uint8_t out[SALT_BYTES]) {
  memset(out, 7, SALT_BYTES);
  return DW_OK;
}

static int quick_hash(const struct user_record *u, const void *password, size_t n, uint8_t out[PASSWORD_HASH_BYTES]) {
  (void)u;
  memset(out, 0, PASSWORD_HASH_BYTES);
  put_u64(out, hash64(password, n));
  return DW_OK;
}

static const struct password_tools tools = {no_salt, quick_hash};

struct words {
  size_t count, n[WORDS_MAX];
  uint8_t *at[WORDS_MAX];
};

static bool next_word(struct feed *f, const uint8_t **word, size_t *n) {
  if (!feed_left(f)) return false;
  const uint8_t *blank = memchr(f->p, ' ', f->n);
  *word = feed_bytes(f, blank ? (size_t)(blank - f->p) : f->n, n);
  (void)feed_u8(f);
  return true;
}

static bool same_bytes(const struct buf *b, const void *data, size_t n) {
  return b->len == n && memcmp(b->data, data, n) == 0;
}

static void check_told(const struct user_record *u, const struct words *keys) {
  static struct user_record again;
  struct buf told = {0};
  const uint8_t *word;
  size_t n;
  CHECK(acl_format_user(u, true, &told) == DW_OK);
  struct feed f = {told.data + strlen("user x "), told.len - strlen("user x ")};
  user_begin(&again, "x", 1, u->id);
  while (next_word(&f, &word, &n)) CHECK(word[0] == '#' || rule_apply(&again, word, n, &tools, catalog()) == DW_OK);
  CHECK(again.flags == u->flags);
  for (const struct acl_command *c = catalog()->at; c < catalog()->at + catalog()->count; c++) {
    CHECK(command_denied(&again, c) == command_denied(u, c));
    CHECK(command_within_permissions(u, c) || command_granted(&again, c->name) == command_granted(u, c->name));
    CHECK(!command_granted(u, c->name) || !command_denied(u, c));
  }
  for (unsigned right = 1; right < PERMS_ALL; right *= 2) CHECK(user_has(&again, right) == user_has(u, right));
  for (size_t i = 0; i < keys->count; i++) {
    for (unsigned rights = PERM_READ; rights <= READ_AND_WRITE; rights++)
      CHECK(user_may_key(&again, rights, keys->at[i], keys->n[i]) == user_may_key(u, rights, keys->at[i], keys->n[i]));
    CHECK(user_may_channel(&again, keys->at[i], keys->n[i], false) ==
          user_may_channel(u, keys->at[i], keys->n[i], false));
  }
  buf_free(&told);
}

static void check_walk(const struct user_record *u, const struct words *keys) {
  uint8_t next[PATTERN_MAX];
  bool may[WORDS_MAX];
  for (size_t i = 0; i < keys->count; i++) may[i] = user_may_key(u, PERM_READ, keys->at[i], keys->n[i]);
  for (size_t i = 0; i < keys->count; i++) {
    const int skip = may[i] ? 0 : user_skip_keys(u, keys->at[i], keys->n[i], next);
    CHECK(skip <= 0 || key_cmp(next, (size_t)skip, keys->at[i], keys->n[i]) > 0);
    for (size_t k = 0; skip && k < keys->count; k++)
      if (may[k] && key_cmp(keys->at[k], keys->n[k], keys->at[i], keys->n[i]) > 0)
        CHECK(skip > 0 && key_cmp(keys->at[k], keys->n[k], next, (size_t)skip) >= 0);
  }
}

static void check_fallback(const struct user_record *u) {
  static struct user_record fallback, read;
  struct buf val = {0};
  user_fallback(u, catalog(), &fallback);
  CHECK(!(fallback.rights & ~u->rights) && !(fallback.flags & ~u->flags));
  for (size_t i = 0; fallback.flags & USER_ON && i < catalog()->count; i++) {
    const struct acl_command *c = &catalog()->at[i];
    if (name_is_among(c->name, " restore sort ")) continue; /* the releases that use the fallback lack them */
    const bool lacks_keys = c->needs == NEEDS_ALL_KEYS && !user_may_every_key(&fallback, c->rights);
    CHECK(!command_denied(u, c) || lacks_keys || !command_within_permissions(&fallback, c));
  }
  CHECK(user_encode(&fallback, &val) == DW_OK && user_decode("x", 1, val.data, val.len, &read) == DW_OK);
  val.len = 0;
  if (u->command_rules_n)
    CHECK(user_rules_encode(u, &fallback, &val) == DW_OK && user_rules_decode(val.data, val.len, &read) == DW_OK);
  CHECK(read.flags == u->flags && read.rights == u->rights);
  CHECK(read.patterns_n == u->patterns_n && memcmp(read.patterns, u->patterns, u->patterns_n) == 0);
  CHECK(read.command_rules_n == u->command_rules_n &&
        memcmp(read.command_rules, u->command_rules, u->command_rules_n) == 0);
  buf_free(&val);
}

/* Inserts the right fingerprint, which the fuzzer could not guess. */
static void as_rules_record(const uint8_t *data, size_t size) {
  static struct user_record u;
  struct buf val = {0};
  user_begin(&u, "x", 1, USER_ID_FIRST);
  CHECK(user_rules_encode(&u, &u, &val) == DW_OK);
  val.len = 9;
  CHECK(buf_append(&val, data, size) == DW_OK);
  if (user_rules_decode(val.data, val.len, &u) == DW_OK) check_fallback(&u);
  buf_free(&val);
}

static void as_record(const uint8_t *data, size_t size, const struct words *keys) {
  static struct user_record u;
  struct users_stamp stamp;
  uint8_t bytes[STAMP_BYTES];
  struct buf out = {0};
  if (stamp_decode(data, size, &stamp) == DW_OK) {
    stamp_encode(&stamp, bytes);
    CHECK(size == sizeof bytes && memcmp(bytes, data, size) == 0);
  }
  if (user_decode("x", 1, data, size, &u) != DW_OK) return;
  CHECK(user_encode(&u, &out) == DW_OK && same_bytes(&out, data, size));
  CHECK(acl_format_user(&u, true, &out) == DW_OK);
  check_walk(&u, keys);
  buf_free(&out);
}

static void as_rules(const struct words *w) {
  static struct user_record u, read;
  struct buf before = {0}, after = {0};
  user_begin(&u, "x", 1, USER_ID_FIRST);
  memset(u.salt, 7, SALT_BYTES);
  for (size_t i = 0; i < w->count; i++) {
    before.len = after.len = 0;
    CHECK(user_encode(&u, &before) == DW_OK);
    const int rc = rule_apply(&u, w->at[i], w->n[i], &tools, catalog());
    CHECK(user_encode(&u, &after) == DW_OK);
    CHECK(rc == DW_OK || (rc == DW_INVALID && same_bytes(&after, before.data, before.len)));
    CHECK(user_decode("x", 1, after.data, after.len, &read) == DW_OK);
  }
  check_told(&u, w);
  check_fallback(&u);
  check_walk(&u, w);
  buf_free(&before);
  buf_free(&after);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  struct feed f = {data, size};
  struct words w = {0};
  for (const uint8_t *word; w.count < WORDS_MAX && next_word(&f, &word, &w.n[w.count]); w.count++)
    w.at[w.count] = exact_copy(word, w.n[w.count]);
  as_record(data, size, &w);
  as_rules_record(data, size);
  as_rules(&w);
  for (size_t i = 0; i < w.count; i++) free(w.at[i]);
  return 0;
}
