/* Membership changes for tests with real engines. */
#ifndef DW_TESTS_MEMBER_CHANGES_H
#define DW_TESTS_MEMBER_CHANGES_H

#include <check.h>

#include "dabbawal_members.h"
#include "tests/support/await.h"
#include "tests/support/cluster.h"

static const dw_member_options patient = {.timeout_ms = AWAIT_MS};

/* The first change is refused until the primary has heard from all peers. */
static inline bool change_decided(int rc) {
  return rc != DW_UNSUPPORTED && rc != DW_NOT_ENOUGH_FOLLOWERS && rc != DW_LOCKED && rc != DW_NOT_FOUND;
}

/* Repeats the call while it is refused for a reason that passes. It must then succeed. */
#define CHANGE(call)                                                                                                   \
  do {                                                                                                                 \
    int rc_;                                                                                                           \
    AWAIT(dw_last_error(), change_decided(rc_ = (call)));                                                              \
    ck_assert_msg(rc_ == DW_OK, "%s: %s", dw_rc_name(rc_), dw_last_error());                                           \
  } while (0)

#endif
