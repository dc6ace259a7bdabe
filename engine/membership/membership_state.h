/* What the files of this folder share. */
#ifndef DW_ENGINE_MEMBERSHIP_MEMBERSHIP_STATE_H
#define DW_ENGINE_MEMBERSHIP_MEMBERSHIP_STATE_H

#include <pthread.h>

#include "engine/core/access.h"
#include "engine/membership/membership.h"
#include "wal/base/status.h"

struct membership_state {
  membership_check_fn check; /* constant after open; may be NULL */

  pthread_mutex_t mu;                 /* guards the other fields; taken after the commit mutex */
  const struct member_record *newest; /* NULL if there is none */
  const struct member_entry *self;    /* in `newest`, or NULL */
  dw_lsn newest_lsn;                  /* 0 for a record from the store */

  /* The write of engine_membership_write. */
  bool writing;
  int rc;
  dw_lsn lsn;
  struct dw_message why;
};

static inline struct membership_state *membership_of(const dw_engine *e) {
  return MODULE_STATE(e, membership_state);
}

#endif
