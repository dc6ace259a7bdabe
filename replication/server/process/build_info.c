/* See build_info.h. */
#include "replication/server/process/build_info.h"

#include <stdio.h>

#include "dabbawal.h"

static const char package[] = DW_PACKAGE_VERSION;
/* From build_commit.cmake. Only the installed programs link it, so that a commit does not relink every test. */
extern const char build_commit[] __attribute__((weak));

const char *build_name(void) {
  return package[0] ? package : dw_version();
}

void build_print_version(const char *program) {
  printf("%s %s (commit %s, RocksDB %s)", program, dw_version(), build_commit ? build_commit : "unknown",
         DW_ROCKSDB_VERSION);
  if (package[0]) printf(" (package %s)", package);
  printf("\n");
}
