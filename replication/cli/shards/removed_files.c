/* Checks that a removed shard's files hold no old values. engine/shard/POLICY.md has the rules. */
#include <stdlib.h>
#include <string.h>

#include "dabbawal_erasure.h"
#include "engine/erasure/record.h"
#include "replication/cli/cluster/member.h"
#include "replication/cli/shards/shard_command.h"
#include "replication/client/node_info.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"
#include "wal/base/minmax.h"

#define ASK_MS 5000u
#define MAX_NODES 256u

struct check {
  const struct cli_call *call;
  const struct shard_entry *entry;
  char primary[ADDRESS_BYTES];
  struct shard_map *map; /* of that primary */
  cJSON *erasures;
  const cJSON *purge; /* one of `erasures`, or NULL */
};

/* Prints the last error, and the advice. */
static int fail(const struct check *k, const char *advice) {
  return cli_fail(k->call->name, EXIT_RUNTIME, "shard %s is removed, but its files may still hold old values: %s. %s",
                  k->entry->name, dw_last_error(), advice);
}

/* ---- the primary ------------------------------------------------------------------------------------- */

static bool is_running(const char *address, const struct shard_entry *entry) {
  char cluster[DW_CLUSTER_ID_BYTES];
  struct buf info = {0};
  hash128_hex(&entry->history.cluster_id, cluster);
  const bool runs = cli_request(address, ASK_MS, "INFO replication", &info) == DW_OK &&
                    node_info_standing((dw_bytes){info.data, info.len}, cluster, 0) != NODE_IN_OTHER_CLUSTER;
  buf_free(&info);
  return runs;
}

static int fail_without_primary(const struct check *k) {
  char one[ADDRESS_BYTES];
  const struct dw_message why = dw_error_keep();
  for (const char *rest = k->entry->addresses; address_next(&rest, one);) {
    if (!is_running(one, k->entry)) continue;
    (void)dw_fail(DW_READ_ONLY, "its purge cannot be checked, because it has no primary, although %s runs", one);
    return fail(k, "Start its primary or promote a node, and run this command again");
  }
  (void)dw_fail(DW_IO, "its purge cannot be checked, because none of its nodes answers (%s)", why.text);
  return fail(k, "Start them and run this command again, or destroy their disks");
}

static int read_map(struct check *k, const struct shard_map *other) {
  struct shard_history history = k->entry->history;
  if (shard_entry_is_removed_by_force(k->entry)) history.gap_epoch = 0;
  if (cluster_find_primary(k->entry->addresses, &history, k->primary)) return fail_without_primary(k);
  if (cluster_read_map(k->primary, &k->map)) return fail(k, "Run this command again");
  if (k->map && (!other || hash128_eq(&k->map->deployment, &other->deployment)) &&
      strcmp(k->map->shards[k->map->self].name, k->entry->name) == 0)
    return EXIT_OK;
  (void)dw_fail(DW_INVALID, "its purge cannot be checked, because %s is no longer this shard", k->primary);
  return fail(k, "Run dabbawal erasure list there to see the purge");
}

/* ---- the purge --------------------------------------------------------------------------------------- */

/* A purge begins only while a shard has no keys, so one after this LSN covers all that the shard has had. */
static dw_lsn last_use(const struct shard_map *map) {
  dw_lsn lsn = greatest(map->last_gain, map->import.attempt);
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++) lsn = greatest(lsn, map->slots[slot].until);
  return lsn;
}

static int find_purge(struct check *k) {
  const cJSON *one;
  dw_lsn newest = last_use(k->map);
  cJSON_Delete(k->erasures);
  if (shard_list_erasures(k->primary, "DW.ERASE LIST", &k->erasures)) return fail(k, "Run this command again");
  cJSON_ArrayForEach(one, k->erasures) {
    const dw_lsn lsn = strtoull(field_id(one, "lsn"), NULL, 10);
    if (erasure_id_text_ends(field_text(one, "id"), PURGE_ID_SUFFIX) && lsn > newest) k->purge = one, newest = lsn;
  }
  return EXIT_OK;
}

/* An unconfirmed shard accepts REMOVE only once it has learned of its removal. */
static int begin_purge(struct check *k, const struct shard_map *other) {
  const bool knows = k->map->shards[k->map->self].is_removed;
  int rc = knows || !other ? DW_OK : shard_send(k->primary, WORDS("LEARN"), &other, 1);
  if (rc == DW_OK) rc = shard_send(k->primary, WORDS("REMOVE"), NULL, 0);
  if (rc) {
    dw_fail_prefix(rc, "it cannot begin a purge");
    return fail(k, "Correct that and run this command again, or destroy its disks");
  }
  const int code = find_purge(k);
  if (code || k->purge) return code;
  (void)dw_fail(DW_UNSUPPORTED, "%s runs a release that does not purge a removed shard", k->primary);
  return fail(k, "Upgrade its nodes and run this command again, or destroy their disks");
}

static int fail_with_keys(const struct check *k) {
  (void)dw_fail(DW_CONFLICT, "%s still has the keys of slots, which a purge would not delete", k->primary);
  return fail(k, "Stop its nodes, and destroy their disks. If you need those keys, dabbawal shard leave --force makes "
                 "them readable");
}

/* ---- the nodes; these functions print each problem, and return true if there is none ------------------- */

static bool all_have_purged(const struct check *k) {
  const cJSON *node;
  bool is_clean = true;
  cJSON_ArrayForEach(node, field_list(k->purge, "unpurged_nodes")) {
    is_clean =
        cli_wrong(k->call->name,
                  "not purged: node %s (%.100s) was removed or forgotten. Destroy its disk, and those of its own "
                  "followers",
                  field_id(node, "node_id"), field_text(node, "address"));
  }
  return is_clean;
}

struct nodes {
  size_t count;
  struct node {
    char id[24], label[NODE_LABEL_BYTES];
    char address[ADDRESS_BYTES]; /* its Redis port, or "" */
    bool is_asked;
  } at[MAX_NODES];
};

static void add_nodes(struct nodes *all, const cJSON *status, const char *list, const char *from) {
  const cJSON *one;
  char address[MSG_ADDRESS_BYTES];
  cJSON_ArrayForEach(one, field_list(status, list)) {
    const char *id = field_id(one, "node_id");
    struct node *n = all->at;
    while (n < all->at + all->count && strcmp(n->id, id) != 0) n++;
    if (!*id || n == all->at + MAX_NODES) continue;
    all->count += n == all->at + all->count;
    snprintf(n->id, sizeof n->id, "%s", id);
    snprintf(n->label, sizeof n->label, "%s", field_node_label(status, id));
    if (!n->address[0] && member_reachable_address(field_text(one, "client_address"), from, address))
      snprintf(n->address, sizeof n->address, "%s", address);
  }
}

/* Adds the node's followers to the list. Only the primary knows which absent nodes still belong to the cluster. */
static bool check_node(const struct check *k, struct nodes *all, struct node *n) {
  cJSON *status;
  n->is_asked = true;
  int rc = cli_request_json(n->address, ASK_MS, "DW.STATUS", &status);
  if (n == all->at) snprintf(n->id, sizeof n->id, "%s", field_id(status, "node_id"));
  const double files = field_number(status, "diverged_files");
  if (rc == DW_OK && (files < 0 || !field_is(status, "node_id", n->id)))
    rc = dw_fail(DW_INVALID, "the reply is not the status of node %s", n->id);
  if (rc == DW_OK) add_nodes(all, status, "members", n->address);
  if (rc == DW_OK && n == all->at) add_nodes(all, status, "followers", n->address);
  cJSON_Delete(status);
  if (rc)
    return cli_wrong(k->call->name, "not checked: diverged/ of the node at %s: %s. Run this command again", n->address,
                     dw_last_error());
  return files < 1 || cli_wrong(k->call->name,
                                "not purged: the node at %s has files in diverged/, with writes that a failover has "
                                "lost. Review them with dabbawal diverged, delete them, and run this command again",
                                n->address);
}

static struct node *next_to_ask(struct nodes *all) {
  for (struct node *n = all->at; n < all->at + all->count; n++)
    if (!n->is_asked && n->address[0]) return n;
  return NULL;
}

static bool none_has_diverged(const struct check *k) {
  struct nodes *all = calloc(1, sizeof *all);
  bool is_clean = true;
  if (!all) return cli_wrong(k->call->name, "out of memory");
  memcpy(all->at[all->count++].address, k->primary, ADDRESS_BYTES);
  for (struct node *n; (n = next_to_ask(all));) is_clean &= check_node(k, all, n);
  for (const struct node *n = all->at; n < all->at + all->count; n++)
    if (!n->is_asked)
      is_clean = cli_wrong(k->call->name,
                           "not checked: diverged/ of node %s, which is down or has no Redis port. Start it with "
                           "--resp and run this command again, or delete that directory yourself",
                           n->label);
  free(all);
  return is_clean;
}

/* ---- the result -------------------------------------------------------------------------------------- */

static int judge(const struct check *k, struct progress_text *waiting) {
  if (!field_is(k->purge, "state", "complete")) {
    const char *reason = field_text(k->purge, "waiting_for");
    snprintf(waiting->text, sizeof waiting->text, "its primary %.100s is waiting for %.350s", k->primary,
             *reason ? reason : "its next step");
    text_printable(waiting->text);
    return EXIT_OK;
  }
  const bool have_purged = all_have_purged(k);
  if (!none_has_diverged(k) || !have_purged)
    return cli_fail(k->call->name, EXIT_RUNTIME,
                    "shard %s is removed, and its purge has ended, but the nodes above may still hold old values",
                    k->entry->name);
  printf("Shard %s is removed, and has purged its files. Take its addresses out of your clients, and stop its nodes.\n",
         k->entry->name);
  puts("If it had an archive of its own, run dabbawal backup URL --from NODE for that archive after each erasure.");
  return EXIT_OK;
}

int shard_check_purge(const struct cli_call *c, const struct deployment *d, const struct shard_entry *removed,
                      struct progress_text *waiting) {
  struct check k = {.call = c, .entry = removed};
  const struct shard_map *other = NULL;
  for (size_t i = 0; !other && i < d->count; i++) other = d->shards[i].map;
  waiting->text[0] = '\0';
  int code = read_map(&k, other);
  if (code == EXIT_OK && shard_map_slots(k.map, SLOT_FOREIGN, NULL) != SLOT_COUNT) code = fail_with_keys(&k);
  if (code == EXIT_OK) code = find_purge(&k);
  if (code == EXIT_OK && !k.purge) code = begin_purge(&k, other);
  if (code == EXIT_OK) code = judge(&k, waiting);
  cJSON_Delete(k.erasures);
  free(k.map);
  return code;
}
