/* See key_waits.h and key_waits_internal.h. */
#include "engine/conditional/key_waits.h"

#include <stdlib.h>

#include "engine/conditional/key_waits_internal.h"
#include "engine/conditional/wait_table.h"

static int decide_nothing(void *arg, struct write_view *v, dw_batch *out) {
  (void)arg, (void)v, (void)out;
  return DW_OK;
}

static void ignore_result(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
}

struct write_request *key_waits_next(dw_engine *e, struct key_wait **woken) {
  struct wait_table *t = waiting_writes(e);
  struct write_request *r = wait_table_any_ready(t) ? malloc(sizeof *r) : NULL;
  struct key_wait *w = *woken = r ? wait_table_next(t) : NULL;
  if (!w) {
    free(r);
    return NULL;
  }
  *r = (struct write_request){
      .user = w->user, .decide = w->write.decide, .plan = w->write.arg, .fn = w->fn, .arg = w->arg};
  return r;
}

/* A postponed write stays first in its queue, which stays ready. Its request only makes sure that there is a next
 * group. */
int key_waits_decided(dw_engine *e, struct key_wait *w, bool woken, enum wait_outcome outcome,
                      struct write_request *r) {
  struct wait_table *t = waiting_writes(e);
  if (outcome == WAIT_ENDS) {
    wait_table_remove(t, w);
    return DW_OK;
  }
  if (woken) {
    if (!wait_table_keep(t, w, outcome == WAIT_POSTPONED)) return DW_OK;
  } else {
    w->write = (struct conditional_write){r->decide, r->plan};
    w->fn = r->fn;
    w->arg = r->arg;
    w->user = r->user;
    const bool was_woken = w->woken_by != 0; /* once it is in the table, its owner may cancel and free it */
    const int rc = wait_table_add(t, w);
    if (rc) return rc == DW_CLOSED ? DW_OK : rc;
    if (was_woken) wait_table_note_databases(t); /* it was out of its queues for a while, and has read only one key */
  }
  r->decide = decide_nothing;
  r->fn = ignore_result;
  return DW_OK;
}

bool key_wait_cancel_write(dw_engine *e, struct key_wait *w) {
  return wait_table_cancel(waiting_writes(e), w);
}

bool key_waits_any_write(dw_engine *e) {
  return wait_table_in_use(waiting_writes(e));
}

void key_waits_wake_writes(dw_engine *e) {
  wait_table_note_databases(waiting_writes(e));
}

void key_waits_retry(dw_engine *e) {
  if (!wait_table_any_ready(waiting_writes(e))) return;
  (void)conditional_write_async(e, &(dw_write_options){.mode = DW_ASYNC}, NULL,
                                &(struct conditional_write){decide_nothing, NULL}, true, ignore_result, NULL);
}

int key_wait_for_reading(dw_engine *e, struct key_wait *w, dw_commit_fn fn, void *arg) {
  w->fn = fn;
  w->arg = arg;
  return wait_table_add(waiting_readers(e), w);
}

void key_wait_end_reading(dw_engine *e, struct key_wait *w) {
  (void)wait_table_cancel(waiting_readers(e), w);
}
