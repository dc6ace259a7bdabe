/* See restore_keys.h. Each database is processed in two passes, which are in restore_keys_source.c and
 * restore_keys_newer.c. With shards, both run for each shard, and only for the slots that the source has served.
 *
 * Only differences are written, so an interrupted run can be repeated. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/erasure/erasure.h"
#include "engine/core/engine.h"
#include "replication/cli/backup/restore_keys_state.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/interrupt.h"
#include "replication/cli/request.h"
#include "replication/cli/wal/wal.h"
#include "replication/server/config/config.h"
#include "wal/base/rfc3339.h"

#define TIMEOUT_MS 60000u
#define REPLY_BYTES (DW_MAX_VALUE_BYTES + 64u)

static int refuse_other_databases(struct run *r) {
  int rc = DW_OK;
  for (unsigned db = r->opt->first_db ? r->opt->first_db : 1; rc == DW_OK && db <= r->opt->last_db; db++) {
    dw_iter *it;
    size_t klen = 0;
    if ((rc = engine_snapshot_iter(r->snapshot, database_ns(db), NULL, false, &it))) break;
    dw_iter_seek(it, r->opt->prefix, strlen(r->opt->prefix));
    const char *key = dw_iter_valid(it) ? dw_iter_key(it, &klen) : NULL;
    rc = key && copy_has_prefix(r, key, klen)
             ? dw_fail(
                   DW_UNSUPPORTED,
                   "the backup has such keys in database %u, but a sharded deployment has only database 0; use --db 0",
                   db)
             : dw_iter_status(it);
    dw_iter_destroy(it);
  }
  return rc;
}

static int run_databases(void *arg, const char *address, const char *shard, const struct slot_set *slots) {
  struct run *r = arg;
  const unsigned last_db = shard ? 0 : r->opt->last_db;
  r->address = address, r->shard = shard, r->slots = slots;
  r->primary = (struct erased_keys){.address = address, .command = "restore"};
  r->n = r->bytes.len = r->out.len = r->asked = r->heard = 0;
  int rc = shard ? refuse_other_databases(r) : DW_OK;
  if (rc == DW_OK && shard) rc = owners_find(address, TIMEOUT_MS, &r->shards);
  if (rc == DW_OK && shard) printf("restoring %u slots into shard %s\n", slot_set_count(slots), shard);
  if (rc == DW_OK) rc = resp_client_open_bulk(address, TIMEOUT_MS, REPLY_BYTES, copy_take_reply, r, &r->client);
  for (r->db = r->opt->first_db; rc == DW_OK && r->db <= last_db; r->db++) {
    char db[12];
    rc = copy_ask_about(r, "SELECT", db, (size_t)snprintf(db, sizeof db, "%u", r->db));
    if (rc == DW_OK) rc = copy_exchange(r, NULL);
    if (rc == DW_OK) rc = copy_source_keys(r);
    if (rc == DW_OK) rc = copy_scan_cluster_keys(r);
  }
  resp_client_close(r->client);
  r->client = NULL;
  r->undid_erasure |= !erased_keys_close(&r->primary);
  for (size_t i = 0; r->shards && i < r->shards->count; i++) (void)erased_keys_close(&r->others[i]);
  memset(r->others, 0, sizeof r->others);
  deployment_free(r->shards);
  r->shards = NULL;
  return rc;
}

static int run_owners(struct run *r) {
  int rc = shard_part_of_engine(r->then, &r->source);
  if (rc == DW_OK && r->source.name[0])
    printf("the backup has only shard %s, with %u of the %u slots; the keys of other slots are left alone\n",
           r->source.name, r->source.slot_count, SLOT_COUNT);
  if (rc == DW_OK) rc = erasure_filter_create(r->then, &r->erasures);
  if (rc == DW_OK && r->source.name[0]) rc = erasures_parts(r->then, &r->source_parts);
  if (rc == DW_OK) rc = dw_snapshot_create(r->then, NULL, &r->snapshot);
  return rc ? rc : owners_visit(r->opt->address, TIMEOUT_MS, &r->source.slots, run_databases, r);
}

void copy_count_key(struct run *r, enum fate fate, const uint8_t *key, size_t klen) {
  static const char *const would[FATES] = {
      [FATE_MISSING] = "put back ", [FATE_DIFFERS] = "overwrite", [FATE_DIFFERS_KEPT] = "differs  ",
      [FATE_EXPIRED] = "has ended", [FATE_NEWER] = "is newer ",   [FATE_DELETED] = "delete   "};
  r->count[fate]++;
  if (!r->opt->dry_run || !would[fate]) return;
  printf("%s ", would[fate]);
  cli_print_database(database_ns(r->db));
  cli_print_bytes(key, klen, true);
  putchar('\n');
}

/* Returns false if no key matched. */
static bool say_counts(const struct run *r) {
  static const char *const says[FATES][2] = {
      [FATE_UNCHANGED] = {"already match the backup", "already match the backup"},
      [FATE_MISSING] = {"were missing and have been restored", "are missing and would be restored"},
      [FATE_DIFFERS] = {"had a different value or expiry time and have been overwritten",
                        "have a different value or expiry time and would be overwritten"},
      [FATE_DIFFERS_KEPT] = {"have a different value or expiry time and were left unchanged",
                             "have a different value or expiry time and would be left unchanged"},
      [FATE_EXPIRED] = {"have expired since the backup and were skipped",
                        "have expired since the backup and would be skipped"},
      [FATE_ERASED] = {"have been erased since the backup and were skipped",
                       "have been erased since the backup and would be skipped"},
      [FATE_NEWER] = {"are not in the backup and were kept (--delete-newer deletes them)",
                      "are not in the backup and would be kept (--delete-newer deletes them)"},
      [FATE_DELETED] = {"are not in the backup and have been deleted", "are not in the backup and would be deleted"},
      [FATE_REFUSED] = {"were refused and are unchanged", "would be refused"}};
  bool any = false;
  for (unsigned f = 0; f < FATES; f++) {
    if (r->count[f]) printf("%llu keys %s\n", (ull)r->count[f], says[f][r->opt->dry_run]);
    any |= r->count[f] != 0;
  }
  return any;
}

int keys_copy_check_primary(const struct keys_copy *opt) {
  struct buf role = {0};
  struct deployment *shards;
  int rc = owners_find(opt->address, TIMEOUT_MS, &shards);
  if (rc == DW_OK && !shards) rc = cli_request(opt->address, TIMEOUT_MS, "ROLE", &role);
  const bool primary = shards || (rc == DW_OK && role.len >= 6 && memcmp(role.data, "master", 6) == 0);
  deployment_free(shards);
  buf_free(&role);
  if (rc) return cli_fail("restore", EXIT_RUNTIME, "%s; nothing was changed", dw_last_error());
  if (primary) return EXIT_OK;
  return cli_fail("restore", EXIT_RUNTIME,
                  "%s is not the primary (`dabbawal status` shows which node is); nothing was changed", opt->address);
}

int keys_copy_run(const char *dir, const struct keys_copy *opt) {
  struct run *r = calloc(1, sizeof *r);
  if (!r || cli_open_read_only(dir, &r->then) != DW_OK) {
    const int code =
        cli_fail("restore", EXIT_RUNTIME, "%s; nothing was changed", r ? dw_last_error() : "out of memory");
    free(r);
    return code;
  }
  r->opt = opt;
  printf("reading the keys as of LSN %llu, except those that had expired by %s\n", (ull)engine_read_point(r->then).lsn,
         rfc3339_format(dw_now_ms(r->then) * 1000000).text);
  int code = EXIT_OK;
  if (run_owners(r) != DW_OK)
    code =
        cli_fail("restore", interrupt_signal() ? 128 + interrupt_signal() : EXIT_RUNTIME,
                 "%s. The restore of the keys is incomplete; run the same command again to finish it", dw_last_error());
  else if (r->count[FATE_REFUSED])
    code = cli_fail("restore", EXIT_RUNTIME,
                    "some keys were refused, and the others were restored. For the first one, %s. Restore a linked key "
                    "with --into its home, correct stock with INCRBY or DECRBY, and set other refused keys by hand",
                    r->first_refusal.text);
  if (!say_counts(r) && code == EXIT_OK)
    code = cli_fail("restore", EXIT_RUNTIME, "no key%s begins with '%.200s', either in the backup or in the cluster%s",
                    r->source.name[0] ? " of the backup's slots" : "", opt->prefix,
                    strchr(opt->prefix, '*') ? ": --keys takes a prefix, not a pattern" : "");
  if (r->undid_erasure && code == EXIT_OK) code = EXIT_RUNTIME;
  erasure_filter_destroy(r->erasures);
  dw_snapshot_destroy(r->snapshot);
  (void)dw_close(r->then);
  buf_free(&r->source_parts);
  buf_free(&r->bytes);
  buf_free(&r->out);
  buf_free(&r->temporary.name);
  free(r);
  return code;
}
