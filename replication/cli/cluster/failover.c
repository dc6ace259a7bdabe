/* `dabbawal pause`, `dabbawal resume` and `dabbawal release`. */
#include <stdio.h>
#include <string.h>

#include "replication/cli/cli.h"
#include "replication/failover/keys.h"
#include "replication/server/config/config.h"
#include "wal/base/status.h"

#define TIMEOUT_MS 5000u

struct named {
  char prefix[COORD_KEY_BYTES];
  struct coordinator *c;
};

static struct {
  const char *url, *cluster;
  struct coord_access access;
} flag;

/* Opens the coordinator that the options name. Returns EXIT_OK, or prints an error and returns an exit code. */
static int find_cluster(const char *command, struct named *n) {
  if (!flag.url || !flag.cluster)
    return cli_fail(command, EXIT_CONFIG, "--coordinator and --cluster-name are required");
  int rc = failover_prefix(flag.cluster, n->prefix);
  if (rc == DW_OK) rc = coordinator_open_with(flag.url, &flag.access, &n->c);
  return rc ? cli_fail(command, EXIT_CONFIG, "%s", dw_last_error()) : EXIT_OK;
}

/* Puts or deletes the pause key. */
static int set_paused(struct cli_call *c) {
  const bool on = strcmp(c->name, "pause") == 0;
  struct named n = {0};
  char key[COORD_KEY_BYTES + 8];
  int code = find_cluster(c->name, &n);
  if (code) return code;
  snprintf(key, sizeof key, "%s" KEY_PAUSE, n.prefix);
  bool done = false;
  struct coord_change change = {.key = key, .value = on ? "\"dabbawal pause\"" : NULL};
  int rc = n.c->ops->txn(n.c, NULL, 0, &change, 1, TIMEOUT_MS, &done);
  if (rc || !done)
    code =
        cli_fail(c->name, EXIT_RUNTIME, "%s", rc ? dw_last_error() : "etcd rejected the request; nothing was changed");
  else
    printf("automatic failover of cluster %s is %s\n", flag.cluster, on ? "paused" : "on");
  n.c->ops->destroy(n.c);
  return code;
}

/* Deletes the records of which cluster owns the name, of its last primary and of its regions, so that another cluster
 * can use the name. Fails while a primary holds the lease, because that primary would write the records again. */
static int release(struct cli_call *c) {
  struct named n = {0};
  char leader[COORD_KEY_BYTES + 8], record[COORD_KEY_BYTES + 8], owner[COORD_KEY_BYTES + 8],
      regions[COORD_KEY_BYTES + 8];
  int code = find_cluster(c->name, &n);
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
                    flag.cluster);
  else
    printf("the cluster name %s is released; the next cluster that starts with this name will own it\n", flag.cluster);
  n.c->ops->destroy(n.c);
  return code;
}

/* clang-format off */
#define COORDINATOR_USAGE "--coordinator etcd://HOST:PORT,... --cluster-name NAME"
static const struct cli_flag coordinator_flags[] = {
  OPTION("--coordinator", "etcd://HOST:PORT,...", flag.url,
         "the etcd endpoints that the nodes use; write etcds:// for TLS"),
  OPTION("--cluster-name", "NAME", flag.cluster, "the cluster name that the nodes use"),
  OPTION("--cluster", "NAME", flag.cluster, "alias for --cluster-name"),
  OPTION("--coordinator-ca", "FILE", flag.access.ca,
         "CA certificates for verifying etcd; the system's CAs by default"),
  OPTION("--coordinator-cert", "FILE", flag.access.cert, "client certificate to present to etcd"),
  OPTION("--coordinator-key", "FILE", flag.access.key, "private key for --coordinator-cert"),
  OPTION("--coordinator-user", "NAME", flag.access.user, "user name for logging in to etcd"),
  OPTION("--coordinator-password-file", "FILE", flag.access.password_file,
         "file with the etcd user's password; DABBAWAL_COORDINATOR_PASSWORD is used by default"),
  {0}};

cli_table cli_failover = {
  {"pause", NULL, COORDINATOR_USAGE, 0, 0, set_paused, CLI_ACTS, "turn automatic failover off",
   "Turns automatic failover off for the whole cluster until you run `dabbawal resume`. See docs/concepts/failover.md.",
   .flags = coordinator_flags},
  {"resume", NULL, COORDINATOR_USAGE, 0, 0, set_paused, CLI_ACTS, "turn automatic failover back on",
   "Turns automatic failover back on after `dabbawal pause`. See docs/concepts/failover.md.",
   .flags = coordinator_flags},
  {"release", NULL, COORDINATOR_USAGE, 0, 0, release, CLI_ACTS, "release a cluster name in etcd for reuse",
   "Releases a cluster name in etcd so that another cluster can use it. First stop the nodes that used the name, or "
   "give them a different one.", .flags = coordinator_flags},
  {0}};
