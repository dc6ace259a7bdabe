/* See setting_digests.h. Releases compare their digests with each other, so what goes into one must not change. */
#include "replication/server/resp/shards/setting_digests.h"

#include <stdlib.h>

#include "dabbawal_residency.h"
#include "engine/core/engine.h"
#include "engine/policy/policies.h"
#include "replication/server/resp/functions/library_store.h"
#include "replication/server/users/user_table.h"
#include "replication/util/address.h"

enum { USERS, POLICIES, RESIDENCY, FUNCTIONS };

static uint64_t mix(uint64_t digest, const void *bytes, size_t n) {
  uint8_t both[16];
  put_u64(both, digest);
  put_u64(both + 8, hash64(n ? bytes : "", n));
  return hash64(both, sizeof both);
}

/* The id, the salt and the password hashes differ between shards, and are left out. So is the order of the patterns. */
static uint64_t mix_user(uint64_t digest, const struct user_record *u) {
  struct pattern p;
  digest = mix(digest, u->name, strlen(u->name));
  digest = mix(digest, (const uint8_t[]){u->flags, u->rights, u->passwords}, 3);
  digest = mix(digest, u->command_rules, u->command_rules_n);
  for (size_t at = 0; pattern_next(u, &at, &p);) digest += mix(p.kind, p.text, p.n);
  return digest;
}

static uint64_t users_digest(dw_engine *e) {
  struct users *users = NULL;
  struct user_table *table = users_open(e, &(struct users_options){0}, &users) ? NULL : users_table(users);
  uint64_t digest = 0;
  for (size_t i = 0; table && i < table->count; i++) digest = mix_user(digest, user_is(table->at[i]));
  digest = table && !table->partial ? digest | 1 : 0;
  table_release(table);
  users_close(users);
  return digest;
}

static uint64_t policies_digest(dw_engine *e) {
  struct policy_record record = {0};
  struct buf bytes = {0};
  int rc = policies_in_use(e) ? policies_copy(e, &record) : DW_OK;
  record.version = 0;
  if (rc == DW_OK) rc = policy_record_encode(&record, &bytes);
  const uint64_t digest = rc ? 0 : mix(0, bytes.data, bytes.len) | 1;
  free(record.at);
  buf_free(&bytes);
  return digest;
}

/* Each shard has its own archive, so only the rules count. */
static uint64_t residency_digest(dw_engine *e) {
  size_t cap = 0, count = 0;
  dw_residency *all = dw_residency_list(e, NULL, 0, &cap) ? NULL : calloc(cap + 1, sizeof *all);
  const bool is_known = all && dw_residency_list(e, all, cap, &count) == DW_OK && count == cap;
  uint64_t digest = 0;
  for (size_t i = 0; is_known && i < count; i++) {
    if (all[i].kind != DW_RESIDENCY_RULE) continue;
    digest = mix(digest, all[i].name, all[i].name_len);
    char region[ADDRESS_BYTES];
    for (const char *list = all[i].regions; address_next(&list, region);) digest += mix(0, region, strlen(region));
  }
  free(all);
  return is_known ? digest | 1 : 0;
}

static int see_index(void *digest, const char *index, size_t n) {
  *(uint64_t *)digest = mix(0, index, n);
  return DW_OK;
}

static uint64_t functions_digest(dw_engine *e) {
  uint64_t digest = mix(0, "", 0);
  const int rc = engine_look(e, NULL, NS_CLUSTER, LIBRARY_INDEX_KEY, strlen(LIBRARY_INDEX_KEY), see_index, &digest);
  return rc == DW_OK || rc == DW_NOT_FOUND ? digest | 1 : 0;
}

void setting_digests_update(dw_engine *e, struct shard_digests *d) {
  const uint64_t version = atomic_load(engine_users_changes(e));
  if (!d->of[USERS] || version != d->users_version || version % 2) d->of[USERS] = users_digest(e);
  d->users_version = version;
  d->of[POLICIES] = policies_digest(e);
  d->of[RESIDENCY] = residency_digest(e);
  d->of[FUNCTIONS] = functions_digest(e);
}
