/* Creates a checkpoint, and works around a lost wake-up in RocksDB.
 *
 * A checkpoint waits until no thread is searching for obsolete files. If the last such thread was destroying an
 * iterator and found none, RocksDB 7.8 does not wake the checkpoint (RocksDB pull request 14069). The next flush would,
 * but a reopen of the store holds up all writes meanwhile. Setting an option wakes it too. */
#include "engine/store/rocksdb/rocksdb_internal.h"
#include "engine/store/rocksdb/rocksdb_process.h"
#include "wal/base/service/service.h"
#include "wal/base/status.h"

#define WAKE_NS 1000000000u

struct waker {
  struct service service;
  rocksdb_t *db;
};

static void wake(void *arg) {
  struct waker *w = arg;
  const char *name = "report_bg_io_stats", *unchanged = "false";
  /* The pauses grow, because each call writes a file and a flush can take long. */
  for (uint64_t ns = WAKE_NS; service_sleep(&w->service, ns); ns *= 2) {
    char *err = NULL;
    rocksdb_set_options(w->db, 1, &name, &unchanged, &err);
    rocksdb_free(err); /* RocksDB wakes the checkpoint even if it cannot write the file */
  }
}

int rocks_create_checkpoint(struct rocks *r, const char *dir, uint64_t log_size_for_flush) {
  if (!process_enter()) return DW_CLOSED;
  struct waker waker = {.db = r->db};
  char *err = NULL;
  service_init(&waker.service, env_posix());
  /* The race is rare, so a lack of threads must not fail the checkpoint. */
  if (!r->read_only) (void)service_start(&waker.service, wake, &waker, "dw-checkpoint");
  rocksdb_checkpoint_t *cp = rocksdb_checkpoint_object_create(r->db, &err);
  if (!err) {
    rocksdb_checkpoint_create(cp, dir, log_size_for_flush, &err);
    rocksdb_checkpoint_object_destroy(cp);
  }
  service_destroy(&waker.service);
  process_leave();
  const int rc = rocks_fail(r, err);
  return rc ? dw_fail_prefix(rc, "cannot create a checkpoint in %s", dir) : DW_OK;
}
