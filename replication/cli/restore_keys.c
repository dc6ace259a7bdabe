/* See restore_keys.h. Where the keys of then come from; keys_back.c writes them. The cluster is asked first whether it
 * will take them: a restore may take hours. */
#include "replication/cli/restore_keys.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/cli/access.h"
#include "replication/cli/interrupt.h"
#include "replication/cli/keys_back.h"
#include "replication/server/config.h"

bool restore_keys_asked(const struct restore_keys *k) {
  return k->prefix || k->into || k->database || k->temporary || k->only_missing || k->delete_newer;
}

static int check(const struct restore_keys *k, bool archive, const char *cluster, const struct restore_options *opt,
                 struct keys_back *back) {
  uint64_t db = 0;
  if (!k->prefix || !k->into)
    return cli_fail("restore", EXIT_CONFIG, "to put keys back it takes both --keys PREFIX and --into HOST:PORT");
  if (opt->rejoin || opt->go_on)
    return cli_fail("restore", EXIT_CONFIG, "--rejoin and --go-on are for a directory, not for --keys");
  if (!archive && (opt->target.kind != HISTORY_TO_END || opt->target.epoch || cluster))
    return cli_fail("restore", EXIT_CONFIG,
                    "a data directory has one point only: to choose it, hold a delayed follower there (dabbawal hold), "
                    "or name an archive");
  if (strlen(k->prefix) > DW_MAX_KEY_BYTES)
    return cli_fail("restore", EXIT_CONFIG, "--keys is longer than a key can be");
  if (k->database && !parse_number(k->database, 0, DATABASES - 1, &db))
    return cli_fail("restore", EXIT_CONFIG, "--db '%.60s': databases are 0 to %u", k->database, DATABASES - 1);
  *back = (struct keys_back){.prefix = k->prefix,
                             .first_db = (unsigned)db,
                             .last_db = k->database ? (unsigned)db : DATABASES - 1,
                             .dry_run = opt->dry_run,
                             .only_missing = k->only_missing,
                             .delete_newer = k->delete_newer};
  return EXIT_OK;
}

static int from_archive(struct archive_use *u, const char *parent, struct restore_options opt,
                        const struct keys_back *back) {
  struct restore_report report;
  char *dir = use_temporary(parent);
  if (!dir) return use_fail(u, DW_IO);
  printf("restores all keys into %s, which is removed afterwards\n", dir);
  fflush(stdout);
  opt.dry_run = false; /* only what is written to the cluster is left out */
  const int rc = restore_run(env_posix(), u->bucket, dir, &opt, &report);
  int code = rc ? use_fail(u, rc) : EXIT_OK;
  if (code == EXIT_OK) {
    (void)use_end_progress(u);
    if (report.open_end)
      printf("the archive ends at LSN %llu: what was committed later, if anything, is not in it\n",
             (unsigned long long)report.lsn);
    code = keys_back_run(dir, back);
  }
  if (env_remove_tree(env_posix(), dir) != DW_OK) code = cli_fail("restore", EXIT_RUNTIME, "%s", dw_last_error());
  free(dir);
  return code;
}

int restore_keys_run(const char *source, const struct restore_keys *k, const char *cluster,
                     const struct restore_options *given, struct archive_use *u) {
  const bool archive = strstr(source, "://") != NULL;
  struct restore_options opt = *given;
  struct keys_back back;
  int code = check(k, archive, cluster, &opt, &back);
  if (code) return code;
  char *address = cli_node(k->into);
  if (!address) return cli_fail("restore", EXIT_CONFIG, "--into: %s", dw_last_error());
  back.address = address;
  (void)interrupt_take();
  code = keys_back_may(&back);
  if (code == EXIT_OK && archive) {
    code = use_open(u, "restore", source);
    if (code == EXIT_OK) code = use_cluster(u, cluster, &opt.cluster);
    if (code == EXIT_OK) code = from_archive(u, k->temporary, opt, &back);
    use_close(u);
  } else if (code == EXIT_OK) {
    code = keys_back_run(source, &back);
  }
  free(address);
  return code;
}
