/* Archives made by hand: logs in memory whose commits have chosen times, and objects cut out of them. Whatever has to
 * go well fails the test when it does not. */
#ifndef DW_TESTS_ARCHIVE_FIXTURE_H
#define DW_TESTS_ARCHIVE_FIXTURE_H

#include "replication/archive/catalogue.h"
#include "tests/support/memlog.h"

/* A log of cluster sim_id(1) that has what `of` has up to `lsn`; NULL: nothing. */
void archive_log_fork(struct memlog *, const struct memlog *of, dw_lsn lsn);
/* Appends blocks of one commit each up to `last`, the first at `ns` and each next one `step_ns` later; before them the
 * epoch's record, if it is a new one. */
void archive_log_write(struct memlog *, uint64_t epoch, dw_lsn last, uint64_t ns, uint64_t step_ns);
struct wal_pos archive_log_pos(const struct memlog *, dw_lsn); /* behind that commit */

/* Puts the object of the commits `first` to `last`. */
struct object_header archive_put_object(struct bucket *, const struct memlog *, dw_lsn first, dw_lsn last);
/* Puts an index that names these, which are of one day and in order. */
void archive_put_index(struct bucket *, const struct object_header *, size_t n);

#endif
