/* The engine of engine_fixture.h with an archive beside it, into which the test itself cuts the log; and the model: what
 * the engine showed behind each commit. Whatever has to go well fails the test when it does not. */
#ifndef DW_TESTS_BACKUP_FIXTURE_H
#define DW_TESTS_BACKUP_FIXTURE_H

#include <check.h>

#include "replication/archive/backup.h"
#include "replication/archive/restore.h"
#include "tests/support/engine_fixture.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_error_keep().text)
#define SAYS(part) ck_assert_msg(strstr(dw_error_keep().text, part), "%s", dw_error_keep().text)

extern char archive_dir[256], archive_url[300];
extern struct bucket *bucket;
extern struct hash128 cluster_id;

void backup_fixture_start(void); /* opens the engine, without threads */
void backup_fixture_end(void);

/* One block of so many commits. Commit n puts "k<n % 7>" = "<n>" and "last" = "<n>". Returns the last LSN. */
dw_lsn write_block(unsigned commits);
void write_batch(const dw_batch *);
/* All that was written since the last call becomes one object; or, with `lose`, a gap. */
struct object_header archive_log(bool lose);
dw_backup_result back_up(void);

/* The directory shows the commits of write_block up to that one, and no more. */
void expect_data(const char *path, dw_lsn lsn);

#endif
