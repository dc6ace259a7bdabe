/* See credentials.h. */
#include "replication/two_phase/credentials.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/core/access.h"
#include "replication/links/link_socket.h"
#include "replication/util/address.h"
#include "wal/base/status.h"

#define ALLOWED_FILE_BYTES 65536u

static bool is_listed(const char *list, const char *address) {
  char one[ADDRESS_BYTES];
  while (address_next(&list, one))
    if (strcmp(one, address) == 0) return true;
  return false;
}

static int check_allowed(dw_engine *e, const char *dir, const char *remotes) {
  char path[PATH_MAX], address[ADDRESS_BYTES];
  uint8_t *bytes;
  size_t n;
  snprintf(path, sizeof path, "%s/%s/remotes", engine_dir(e), dir);
  if (env_read_file(engine_env(e), path, ALLOWED_FILE_BYTES, &bytes, &n))
    return dw_fail(DW_INVALID, "this node cannot read %s/remotes, which must list the decider's addresses", dir);
  char *allowed = strndup(n ? (const char *)bytes : "", n);
  free(bytes);
  if (!allowed) return dw_fail_nomem(n);
  for (char *end = allowed; (end = strpbrk(end, "\r\n"));) *end = ' ';
  int rc = DW_OK;
  while (rc == DW_OK && address_next(&remotes, address))
    if (!is_listed(allowed, address)) rc = dw_fail(DW_INVALID, "the file %s/remotes does not list %s", dir, address);
  free(allowed);
  return rc;
}

int two_phase_check_credentials(dw_engine *e, const char *name, const char *remotes) {
  char dir[sizeof LINK_CREDENTIALS_DIR + DW_LINK_NAME_BYTES];
  if (!name || !name[0] || !remotes || !remotes[0]) return DW_OK;
  snprintf(dir, sizeof dir, LINK_CREDENTIALS_DIR "/%s", name);
  return link_login_check(&(struct link_login){engine_dir(e), dir, ""}) ? DW_INVALID : check_allowed(e, dir, remotes);
}
