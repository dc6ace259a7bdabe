/* Refuses a change of a collection before its work begins, if no commit could hold it. See collection.h. */
#include "dabbawal_merge.h"
#include "dabbawal_prepared.h"
#include "engine/collections/records.h"
#include "engine/conditional/long_write.h"
#include "engine/conditional/write_trigger.h"

#define MIN_LOGGED_BYTES 12u /* what the log needs for an element at least, besides its data */

static int refuse(uint64_t elements, const char *commit, unsigned limit) {
  return dw_fail(DW_INVALID,
                 "nothing was written: a change of %llu elements would exceed the size limit of %s, %u bytes; change "
                 "fewer at once",
                 (unsigned long long)elements, commit, limit);
}

int collection_expect_changes(const struct collection *c, uint64_t elements, uint64_t bytes) {
  struct write_view *v = c->keyspace.log;
  const uint64_t logged = bytes + elements * MIN_LOGGED_BYTES;
  if (!v || logged <= DW_MAX_PREPARED_BYTES) return DW_OK;
  const int rc = write_view_expect_long(v);
  if (rc) return rc;
  if (write_view_on_worker(v) && write_view_worker_prepares(v))
    return refuse(elements, "a prepared transaction", DW_MAX_PREPARED_BYTES);
  if (logged > DW_MAX_LINKED_COMMIT_BYTES && write_view_has_element_trigger(v, c->key.data, c->key.n))
    return refuse(elements, "a commit with linked keys", DW_MAX_LINKED_COMMIT_BYTES);
  if (logged <= DW_MAX_BATCH_BYTES) return DW_OK;
  const uint64_t kept = c->count > elements ? c->count - elements : 0;
  if (c->may_stage ? write_view_may_stage(v, c->key.data, c->key.n) : collection_may_rebuild(c, kept * RECORD_COST))
    return DW_OK;
  return dw_fail_prefix(refuse(elements, "a batch", DW_MAX_BATCH_BYTES),
                        "writing in parts needs upgraded nodes and disk space for a copy");
}
