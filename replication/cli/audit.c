/* `dabbawal audit verify`. */
#include <stdio.h>
#include <string.h>

#include "replication/cli/cli.h"
#include "replication/server/audit_read.h"
#include "replication/server/config.h"

int cli_audit(int argc, char **argv) {
  const char *rest[2];
  size_t n;
  struct audit_chain s;
  char hex[33];
  if (!cli_arguments("audit", argc, argv, NULL, 0, rest, 2, 2, &n)) return EXIT_CONFIG;
  if (strcmp(rest[0], "verify") != 0)
    return cli_fail("audit", EXIT_CONFIG, "unknown command '%.100s': verify", rest[0]);
  int rc = audit_verify(rest[1], &s);
  if (rc) return cli_fail("audit", rc == DW_CORRUPT ? EXIT_BAD_DATA : EXIT_RUNTIME, "%s", dw_last_error());
  hash128_hex(&s.hash, hex);
  printf("sound: %llu lines, %llu torn by crashes, last hash %s\n", (unsigned long long)s.seq,
         (unsigned long long)s.torn, hex);
  return EXIT_OK;
}
