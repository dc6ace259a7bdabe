/* See credentials.h. */
#include "replication/two_phase/credentials.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/core/access.h"
#include "replication/links/link_socket.h"
#include "replication/two_phase/remote_list.h"
#include "replication/util/address.h"
#include "wal/base/status.h"

#define ALLOWED_FILE_BYTES 65536u

int two_phase_allowed_addresses(dw_engine *e, const char *name, char **list) {
  char path[PATH_MAX];
  uint8_t *bytes;
  size_t n;
  *list = NULL;
  snprintf(path, sizeof path, "%s/" LINK_CREDENTIALS_DIR "/%s/remotes", engine_dir(e), name);
  if (env_read_file(engine_env(e), path, ALLOWED_FILE_BYTES, &bytes, &n))
    return dw_fail(DW_INVALID,
                   "this node cannot read " LINK_CREDENTIALS_DIR "/%s/remotes, which must list the decider's addresses",
                   name);
  *list = strndup(n ? (const char *)bytes : "", n);
  free(bytes);
  if (!*list) return dw_fail_nomem(n);
  for (char *end = *list; (end = strpbrk(end, "\r\n"));) *end = ' ';
  return DW_OK;
}

static int check_allowed(dw_engine *e, const char *name, const char *remotes) {
  char address[ADDRESS_BYTES], *allowed;
  int rc = two_phase_allowed_addresses(e, name, &allowed);
  while (allowed && rc == DW_OK && address_next(&remotes, address))
    if (!remote_list_has(allowed, address))
      rc = dw_fail(DW_INVALID, "the file " LINK_CREDENTIALS_DIR "/%s/remotes does not list %s", name, address);
  free(allowed);
  return rc;
}

int two_phase_check_credentials(dw_engine *e, const char *name, const char *remotes) {
  char dir[sizeof LINK_CREDENTIALS_DIR + DW_LINK_NAME_BYTES];
  if (!name || !name[0] || !remotes || !remotes[0]) return DW_OK;
  snprintf(dir, sizeof dir, LINK_CREDENTIALS_DIR "/%s", name);
  return link_login_check(&(struct link_login){engine_dir(e), dir, ""}) ? DW_INVALID : check_allowed(e, name, remotes);
}
