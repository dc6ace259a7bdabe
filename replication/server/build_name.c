/* See build_name.h. */
#include "replication/server/build_name.h"

#include <stdio.h>

#include "dabbawal.h"

static const char package[] = DW_PACKAGE_VERSION;

const char *build_name(void) {
  return package[0] ? package : dw_version();
}

void build_print_version(const char *program) {
  if (package[0])
    printf("%s %s (package %s)\n", program, dw_version(), package);
  else
    printf("%s %s\n", program, dw_version());
}
