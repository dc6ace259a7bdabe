/* See policies.h. */
#include "engine/policy/policies.h"

#include <stdlib.h>
#include <string.h>

#include "engine/core/access.h"
#include "engine/membership/membership.h"
#include "engine/modules/system_records.h"
#include "engine/policy/policy_write.h"
#include "engine/settings/prefix_table.h"
#include "engine/txn/reservations.h"
#include "wal/base/status.h"

struct policy_table {
  struct policy_record record;
  struct prefix_table prefixes; /* of struct policy_rule */
  bool has_priorities;
  size_t first_user;                  /* in `record` */
  uint32_t user_ids[DW_MAX_POLICIES]; /* by position in `record`; 0 if there is no such user */
};

static void table_free(struct policy_table *t) {
  if (!t) return;
  prefix_table_free(&t->prefixes);
  free(t->record.at);
  free(t);
}

/* ---- loading ----------------------------------------------------------------------------------------- */

static struct policy_rule rule_of(const dw_policy *p) {
  return (struct policy_rule){
      policy_for_writes(p), {p->read, p->max_staleness_ms, p->overload_staleness_ms}, p->priority, p->write_rate};
}

static int add_prefix(struct policy_table *t, const dw_policy *p) {
  struct policy_rule rule = rule_of(p);
  const struct prefix_entry *shorter = prefix_table_match(&t->prefixes, p->name, p->name_len);
  const struct policy_rule *inherited = shorter ? shorter->value : &rule;
  if (!p->mode) rule.write = inherited->write;
  if (!p->read) rule.read = inherited->read;
  if (!p->priority) rule.priority = inherited->priority;
  t->first_user++;
  return prefix_table_add(&t->prefixes, p->name, p->name_len, &rule, sizeof rule);
}

static int see_user_id(void *id, const char *val, size_t n) {
  if (n >= USER_RECORD_ID_AT + sizeof(uint32_t)) *(uint32_t *)id = get_u32(val + USER_RECORD_ID_AT);
  return DW_OK;
}

int policy_find_user(dw_engine *e, const dw_policy *p, uint32_t *id) {
  char key[1 + DW_MAX_POLICY_NAME] = {USER_RECORD_KEY};
  memcpy(key + 1, p->name, p->name_len);
  *id = 0;
  const int rc = engine_look(e, NULL, NS_USERS, key, 1 + p->name_len, see_user_id, id);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int see_record(void *record, const char *val, size_t n) {
  return policy_record_decode(val, n, record);
}

static int read_newest_record(dw_engine *e, struct policy_record *out) {
  const struct buf *tail = &engine_policies(e)->tail;
  const int rc = engine_look(e, NULL, NS_POLICIES, POLICY_RECORD_KEY, strlen(POLICY_RECORD_KEY), see_record, out);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (!engine_policies(e)->has_tail || tail->len < sizeof out->version || get_u64(tail->data) <= out->version)
    return DW_OK;
  free(out->at);
  return policy_record_decode(tail->data, tail->len, out);
}

/* Requires load_mu. */
static int load(dw_engine *e, uint64_t changes) {
  struct policies *all = engine_policies(e);
  struct policy_table *t = calloc(1, sizeof *t);
  if (!t) return dw_fail_nomem(sizeof *t);
  int rc = read_newest_record(e, &t->record);
  for (size_t i = 0; rc == DW_OK && i < t->record.count; i++) {
    const dw_policy *p = &t->record.at[i];
    rc = p->kind == DW_POLICY_PREFIX ? add_prefix(t, p) : policy_find_user(e, p, &t->user_ids[i]);
    t->has_priorities |= p->priority != DW_POLICY_PRIORITY_UNSET;
  }
  if (rc == DW_OK) {
    if (!t->record.count) all->rules->empty_at = changes;
    all->rules->has_priorities = t->has_priorities;
    t = atomic_exchange(&all->table, t);
    all->loaded = changes;
    readers_await(&all->readers);
  }
  table_free(t);
  return rc ? dw_fail_prefix(rc, "nothing was done: cannot read the policies") : DW_OK;
}

static int refresh(dw_engine *e) {
  struct policies *all = engine_policies(e);
  if (all->loaded == all->rules->changes) return DW_OK;
  pthread_mutex_lock(&all->load_mu);
  const uint64_t changes = all->rules->changes;
  const int rc = all->loaded == changes ? DW_OK : load(e, changes);
  pthread_mutex_unlock(&all->load_mu);
  return rc;
}

/* ---- the module -------------------------------------------------------------------------------------- */

static int see_tail_record(void *policies, const char *val, size_t n) {
  struct policies *all = policies;
  all->tail.len = 0;
  all->has_tail = true;
  return buf_append(&all->tail, val, n);
}

/* A new primary must obey a policy that its predecessor has confirmed, even before it has applied that change. */
static int read_tail(dw_engine *e, const struct wal_block *b) {
  struct policies *all = engine_policies(e);
  if (!(b->h.flags & BLOCK_FEATURE_POLICIES)) return DW_OK;
  pthread_mutex_lock(&all->load_mu);
  const int rc = block_each_put(b, NS_POLICIES, POLICY_RECORD_KEY, see_tail_record, all);
  write_rules_invalidate(all->rules);
  pthread_mutex_unlock(&all->load_mu);
  return rc;
}

static void forget_tail(dw_engine *e) {
  struct policies *all = engine_policies(e);
  if (atomic_exchange(&all->has_tail, false)) write_rules_invalidate(all->rules);
}

static int init(dw_engine *e) {
  struct policies *all = engine_policies(e);
  pthread_mutex_init(&all->load_mu, NULL);
  all->rules = engine_write_rules(e);
  policy_write_register(all->rules);
  membership_set_check(e, policies_check_membership);
  return DW_OK;
}

static void destroy(dw_engine *e) {
  struct policies *all = engine_policies(e);
  table_free(all->table);
  buf_free(&all->tail);
  pthread_mutex_destroy(&all->load_mu);
}

const struct engine_module policies_module = {.state_bytes = sizeof(struct policies),
                                              .init = init,
                                              .destroy = destroy,
                                              .read_tail = read_tail,
                                              .forget_tail = forget_tail};

/* ---- looking up -------------------------------------------------------------------------------------- */

int policy_lookup_begin(dw_engine *e, uint32_t user, struct policy_lookup *l) {
  static const struct policy_table none;
  const int rc = refresh(e);
  if (rc) return rc;
  *l = (struct policy_lookup){.owner = engine_policies(e), .ticket = readers_enter(&engine_policies(e)->readers)};
  const struct policy_table *t = atomic_load(&engine_policies(e)->table);
  l->table = t = t ? t : &none;
  for (size_t i = t->first_user; user && i < t->record.count; i++)
    if (t->user_ids[i] == user) l->user = rule_of(&t->record.at[i]);
  return DW_OK;
}

void policy_lookup_end(struct policy_lookup *l) {
  readers_leave(&l->owner->readers, l->ticket);
}

uint32_t policy_write_rate(dw_engine *e, uint32_t user) {
  struct policy_lookup l;
  if (!policies_in_use(e) || policy_lookup_begin(e, user, &l)) return 0;
  policy_lookup_end(&l);
  return l.user.write_rate;
}

static void raise_level(struct read_policy *all, dw_policy_read level, uint32_t staleness_ms) {
  if (level > all->level) all->level = level;
  if (staleness_ms && (!all->staleness_ms || staleness_ms < all->staleness_ms)) all->staleness_ms = staleness_ms;
}

static void add_read(struct policy_lookup *l, const struct read_policy *one) {
  if (!one->level) return;
  raise_level(&l->read, one->level, one->staleness_ms);
  if (one->overload_ms)
    raise_level(&l->overloaded, DW_POLICY_READ_BOUNDED, one->overload_ms);
  else
    raise_level(&l->overloaded, one->level, one->staleness_ms);
}

/* The user's policy adds to that of the key, and stands in for it where the key has none. */
static void add_entry(void *lookup, const struct prefix_entry *entry) {
  struct policy_lookup *l = lookup;
  const struct policy_rule *user = &l->user, *key = entry ? entry->value : user;
  if (key->write.mode || !user->write.mode) commit_policy_add(&l->write, &key->write);
  if (user->write.mode) commit_policy_add(&l->write, &user->write);
  add_read(l, &key->read);
  add_read(l, &user->read);
  l->keeps_default_read |= !key->read.level && !user->read.level;
  const dw_policy_priority priority = key->priority    ? key->priority
                                      : user->priority ? user->priority
                                                       : DW_POLICY_NORMAL;
  if (l->table->has_priorities && priority > l->priority) l->priority = priority;
}

void policy_lookup_key(struct policy_lookup *l, const void *key, size_t n) {
  add_entry(l, prefix_table_match(&l->table->prefixes, key, n));
}

void policy_lookup_unknown_key(struct policy_lookup *l) {
  add_entry(l, NULL);
}

/* Every change to a collection also writes the collection's key, so its other records need no attention. A confirmation
 * writes only the reservation's record. */
void policy_lookup_body(struct policy_lookup *l, const uint8_t *body, size_t n) {
  struct wal_op op;
  for (size_t at = 0; body_next_op(body, n, &at, &op) == DW_OK;) {
    const uint8_t *key = op.key + 1;
    size_t klen = op.klen - 1;
    if (!ns_is_database(op.key[0]) && !reservation_counter_key(&op, &key, &klen)) continue;
    if (op.type != OP_DELETE_RANGE) {
      policy_lookup_key(l, key, klen);
      continue;
    }
    const dw_range range = {key, klen, op.vlen > 1 ? op.val + 1 : NULL, op.vlen - 1};
    prefix_table_visit_range(&l->table->prefixes, &range, add_entry, l);
    policy_lookup_unknown_key(l);
  }
}

int policies_copy(dw_engine *e, struct policy_record *out) {
  struct policy_lookup l;
  *out = (struct policy_record){0};
  const int rc = policy_lookup_begin(e, 0, &l);
  if (rc) return rc;
  const struct policy_record *r = &l.table->record;
  const size_t bytes = r->count * sizeof *r->at;
  dw_policy *copy = bytes ? malloc(bytes) : NULL;
  if (copy) *out = (struct policy_record){r->version, r->count, memcpy(copy, r->at, bytes)};
  policy_lookup_end(&l);
  return bytes && !copy ? dw_fail_nomem(bytes) : DW_OK;
}
