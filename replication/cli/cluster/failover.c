/* `dabbawal pause`, `dabbawal resume` and `dabbawal release`. */
#include <stdio.h>
#include <string.h>

#include "replication/cli/cli.h"
#include "replication/failover/keys.h"
#include "replication/server/config/config.h"
#include "wal/base/status.h"

#define TIMEOUT_MS 5000u

struct named {
  const char *cluster;
  char prefix[COORD_KEY_BYTES];
  struct coordinator *c;
};

/* Opens the coordinator that the arguments name. Returns EXIT_OK, or prints an error and returns an exit code. */
static int find_cluster(const char *command, int argc, char **argv, struct named *n) {
  const char *url = NULL, *rest[1];
  const char *ca = NULL, *cert = NULL, *key = NULL, *user = NULL, *password_file = NULL;
  const struct cli_option options[] = {
      {"--coordinator", &url, NULL},       {"--cluster-name", &n->cluster, NULL},
      {"--cluster", &n->cluster, NULL},    {"--coordinator-ca", &ca, NULL},
      {"--coordinator-cert", &cert, NULL}, {"--coordinator-key", &key, NULL},
      {"--coordinator-user", &user, NULL}, {"--coordinator-password-file", &password_file, NULL}};
  size_t count;
  if (!cli_arguments(command, argc, argv, options, sizeof options / sizeof *options, rest, 0, 0, &count))
    return EXIT_CONFIG;
  if (!url || !n->cluster) return cli_fail(command, EXIT_CONFIG, "--coordinator and --cluster-name are required");
  int rc = failover_prefix(n->cluster, n->prefix);
  const struct coord_access access = {ca, cert, key, user, password_file};
  if (rc == DW_OK) rc = coordinator_open_with(url, &access, &n->c);
  return rc ? cli_fail(command, EXIT_CONFIG, "%s", dw_last_error()) : EXIT_OK;
}

/* Puts or deletes the pause key. */
static int set_paused(const char *command, int argc, char **argv, bool on) {
  struct named n = {0};
  char key[COORD_KEY_BYTES + 8];
  int code = find_cluster(command, argc, argv, &n);
  if (code) return code;
  snprintf(key, sizeof key, "%s" KEY_PAUSE, n.prefix);
  bool done = false;
  struct coord_change change = {.key = key, .value = on ? "\"dabbawal pause\"" : NULL};
  int rc = n.c->ops->txn(n.c, NULL, 0, &change, 1, TIMEOUT_MS, &done);
  if (rc || !done)
    code =
        cli_fail(command, EXIT_RUNTIME, "%s", rc ? dw_last_error() : "etcd rejected the request; nothing was changed");
  else
    printf("automatic failover of cluster %s is %s\n", n.cluster, on ? "paused" : "on");
  n.c->ops->destroy(n.c);
  return code;
}

/* Deletes the records of which cluster owns the name, of its last primary and of its regions, so that another cluster
 * can use the name. Fails while a primary holds the lease, because that primary would write the records again. */
int cli_release(int argc, char **argv) {
  struct named n = {0};
  char leader[COORD_KEY_BYTES + 8], record[COORD_KEY_BYTES + 8], owner[COORD_KEY_BYTES + 8],
      regions[COORD_KEY_BYTES + 8];
  int code = find_cluster("release", argc, argv, &n);
  if (code) return code;
  snprintf(leader, sizeof leader, "%s" KEY_LEADER, n.prefix);
  snprintf(record, sizeof record, "%s" KEY_RECORD, n.prefix);
  snprintf(owner, sizeof owner, "%s" KEY_CLUSTER, n.prefix);
  snprintf(regions, sizeof regions, "%s" KEY_REGIONS, n.prefix);
  bool done = false;
  struct coord_compare nobody = {.key = leader};
  struct coord_change forget[] = {{.key = record}, {.key = owner}, {.key = regions}};
  int rc = n.c->ops->txn(n.c, &nobody, 1, forget, sizeof forget / sizeof *forget, TIMEOUT_MS, &done);
  if (rc)
    code = cli_fail("release", EXIT_RUNTIME, "%s", dw_last_error());
  else if (!done)
    code = cli_fail("release", EXIT_RUNTIME,
                    "nothing was changed: cluster %s still has a primary. Stop its nodes first, or give them another "
                    "--cluster-name",
                    n.cluster);
  else
    printf("the cluster name %s is released; the next cluster that starts with this name will own it\n", n.cluster);
  n.c->ops->destroy(n.c);
  return code;
}

int cli_pause(int argc, char **argv) {
  return set_paused("pause", argc, argv, true);
}
int cli_resume(int argc, char **argv) {
  return set_paused("resume", argc, argv, false);
}
