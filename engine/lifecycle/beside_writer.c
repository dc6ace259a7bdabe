/* See beside_writer.h. */
#include "engine/lifecycle/beside_writer.h"

#include <stdlib.h>
#include <string.h>

#include "engine/lifecycle/identity.h"
#include "wal/base/service/clock.h"

#define MAX_ATTEMPTS 60u
#define MAX_SAME_ERRORS 3u        /* damage repeats the same error; a changing directory does not */
#define FIRST_PAUSE_NS 4000000ull /* doubles each time the same error repeats */

uint64_t read_attempts_next_pause(struct read_attempts *a) {
  const struct dw_message error = dw_error_keep();
  a->same_errors = strcmp(error.text, a->last_error.text) == 0 ? a->same_errors + 1 : 0;
  a->last_error = error;
  return a->same_errors == MAX_SAME_ERRORS || ++a->count == MAX_ATTEMPTS ? 0 : FIRST_PAUSE_NS << a->same_errors;
}

int store_open_beside_writer(struct env *env, const char *dir, struct store **out) {
  const struct store_options options = {.env = env, .read_only = true, .beside = true, .must_exist = true};
  for (struct read_attempts attempts = {0};;) {
    struct node_file node;
    char *path = NULL;
    int rc = node_file_load(env, dir, &node);
    if (rc || (rc = store_dir_present(env, dir, node.generation, &path))) return rc;
    rc = store_rocksdb()->open(path, &options, out);
    free(path);
    const bool may_pass = rc == DW_NOT_FOUND || rc == DW_CORRUPT || rc == DW_IO;
    const uint64_t pause_ns = may_pass ? read_attempts_next_pause(&attempts) : 0;
    if (!pause_ns) return rc;
    sleep_ns(pause_ns);
  }
}
