/* `dabbawal new-identity` turns a copied data directory into a separate node. A copy has the same node id and
 * incarnation as the original. Other nodes use these to attribute acknowledgements, so only one of the two may be a
 * follower. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/lifecycle/identity.h"
#include "engine/role/history.h"
#include "replication/cli/cli.h"
#include "replication/server/config/config.h"
#include "replication/server/process/dir_owner.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

/* The caller holds the directory's lock. */
static int renew(struct env *env, const char *dir, struct node_file *node) {
  int rc = node_file_load(env, dir, node);
  const ull old = node->node_id;
  if (rc == DW_OK) rc = history_file_write(env, dir); /* copy detection ignores a PLACE file of another identity */
  if (rc == DW_OK) rc = node_file_renew(env, node, 0);
  if (rc == DW_OK) rc = node_file_save(env, dir, node);
  if (rc == DW_OK) printf("the node id of %s was changed from %llu to %llu\n", dir, old, (ull)node->node_id);
  return rc;
}

static int run(struct cli_call *c) {
  struct env *env = env_posix();
  struct env_file *lock = NULL;
  struct node_file node;
  int rc = node_file_load(env, c->word[0], &node);
  if (rc == DW_NOT_FOUND) rc = dw_fail(DW_INVALID, "%s: not a data directory (no NODE file)", c->word[0]);
  if (rc == DW_OK) rc = owner_check(c->word[0], "NODE");
  char *path = rc == DW_OK ? path_join(c->word[0], "LOCK") : NULL;
  if (rc == DW_OK) rc = path ? env->ops->lock(env, path, &lock) : DW_NO_MEMORY;
  if (rc == DW_OK) rc = renew(env, c->word[0], &node);
  free(path);
  if (lock) env->ops->unlock(lock);
  if (rc == DW_OK) return EXIT_OK;
  return cli_fail("new-identity", rc == DW_LOCKED ? EXIT_LOCKED : EXIT_RUNTIME, "%s", dw_last_error());
}

/* clang-format off */
cli_table cli_new_identity = {
  {"new-identity", NULL, "DIR", 1, 1, run, CLI_ACTS, "give a copied data directory a new node id",
   "Gives a copied data directory a new node id, so that it can run as a separate node. It also lets a node that was "
   "removed from its cluster be added again. The data is kept. The directory must not be in use.", NO_FLAGS},
  {0}};
