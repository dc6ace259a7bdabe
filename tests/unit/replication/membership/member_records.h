/* Builds membership records for tests. Node N has the id N, the name "nN" and the address "127.0.0.1:N". */
#ifndef DW_TESTS_MEMBER_RECORDS_H
#define DW_TESTS_MEMBER_RECORDS_H

#include <check.h>
#include <stdio.h>
#include <string.h>

#include "replication/membership/member_change.h"

static struct member_record r;

/* The result is valid until the next call. */
static inline const char *address_of(unsigned node) {
  static char address[24];
  snprintf(address, sizeof address, "127.0.0.1:%u", node);
  return address;
}

/* Returns the incarnation of a data directory. Node N starts with directory N. Valid until the next call. */
static inline const struct hash128 *directory(unsigned number) {
  static struct hash128 incarnation;
  put_u32(incarnation.b, number);
  return &incarnation;
}

static inline bool give_vote(unsigned node) {
  return member_change_give_vote(&r, address_of(node), node, directory(node));
}

/* Makes `r` the successor of a record with these voters, with nothing changed yet. */
static inline void start_record(unsigned voters, dw_mode mode, unsigned acks) {
  r = (struct member_record){.version = 1, .mode = (uint8_t)mode, .acks = (uint8_t)acks};
  for (unsigned node = 1; node <= voters; node++) {
    ck_assert(give_vote(node));
    snprintf(r.entry[node - 1].name, sizeof r.entry->name, "n%u", node);
  }
  member_change_begin(&r, mode, false);
}

static inline void next_version(bool force) {
  member_change_begin(&r, (dw_mode)r.mode, force);
}

static bool changed; /* set by apply */

static inline int apply(enum member_change_kind kind, const char *member, const char *name, const char *value) {
  struct member_change c = {.kind = kind, .force = r.forced};
  snprintf(c.member, sizeof c.member, "%s", member);
  snprintf(c.name, sizeof c.name, "%s", name);
  snprintf(c.value, sizeof c.value, "%s", value);
  return member_change_apply(&r, &c, &changed);
}

static inline void add_learner(unsigned node) {
  ck_assert_int_eq(apply(MEMBER_ADD, address_of(node), "", ""), DW_OK);
}

static inline void remove_node(unsigned node) {
  ck_assert_int_eq(apply(MEMBER_REMOVE, address_of(node), "", ""), DW_OK);
}

#endif
