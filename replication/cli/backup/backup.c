/* dabbawal backup: fetches a checkpoint through a node's port (DW.BACKUP), and puts it into the archive. It does
 * so for each shard of a deployment. */
#include <stdio.h>
#include <stdlib.h>

#include "replication/archive/backup/backup.h"
#include "replication/archive/backup/backup_source.h"
#include "replication/cli/backup/archive_common.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/interrupt.h"
#include "replication/cli/request.h"
#include "replication/cli/shards/owners.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "replication/util/error_reply.h"

#define DEFAULT_MAX_REPLAY_MS 600000u
#define SHARD_ROUNDS 4u
#define LOOK_UP_MS 200u
#define ANSWER_MS 60000u
#define BEGIN_MS 43200000u /* the node reads all its data twice before it answers */

typedef unsigned long long ull;

struct remote {
  const char *address;
  struct resp_client *client;
  struct hash128 cluster;
  char url[BUCKET_URL_MAX + 1]; /* the node's archive URL, or "" */
  const char *destination;      /* the URL that the backup goes to */
  bool names_destination;       /* the node has asked for it */
  bool sends_erasures, has_erasures;
  struct buf *answer;
  bool answered;
};

static int take_answer(void *arg, const struct resp_reader *reply) {
  struct remote *r = arg;
  const int n = reply->text.len < 300 ? (int)reply->text.len : 300;
  if (!r->answer || r->answered) return dw_fail(DW_IO, "%s sent an unexpected reply", r->address);
  r->answered = true;
  r->answer->len = 0;
  if (reply->kind == '-' && !r->names_destination &&
      error_reply_parse(reply->text.data, reply->text.len).reason == REASON_NEEDS_DESTINATION) {
    r->names_destination = true;
    return DW_OK;
  }
  if (reply->kind == '-') return dw_fail(DW_IO, "%s: %.*s", r->address, n, n ? (const char *)reply->text.data : "");
  return buf_append(r->answer, reply->text.data, reply->text.len);
}

/* go_on may be NULL. */
static int ask_once(struct remote *r, const char *step, const char *argument, uint64_t patience_ms,
                    int (*go_on)(void *), void *arg, struct buf *answer) {
  const void *argv[4] = {"DW.BACKUP", step, argument};
  size_t argl[4], argc = argument ? 3 : 2;
  if (r->names_destination && (argument || strcmp(step, "BEGIN") == 0)) argv[argc++] = r->destination;
  for (size_t i = 0; i < argc; i++) argl[i] = strlen(argv[i]);
  r->answer = answer;
  r->answered = false;
  int rc = cli_queue(r->client, argc, argv, argl);
  resp_client_patience(r->client, go_on ? LOOK_UP_MS : (unsigned)patience_ms);
  for (uint64_t silent_ms = 0; rc == DW_OK && !r->answered;) {
    rc = resp_client_pump(r->client);
    if (rc == DW_TIMEOUT && go_on)
      rc = (silent_ms += LOOK_UP_MS) < patience_ms
               ? go_on(arg)
               : dw_fail(DW_TIMEOUT, "%s has not answered for %s", r->address, archive_cli_duration(silent_ms).text);
  }
  r->answer = NULL;
  return rc;
}

static int ask(struct remote *r, const char *step, const char *argument, uint64_t patience_ms, int (*go_on)(void *),
               void *arg, struct buf *answer) {
  const bool named = r->names_destination;
  const int rc = ask_once(r, step, argument, patience_ms, go_on, arg, answer);
  return rc || named == r->names_destination ? rc : ask_once(r, step, argument, patience_ms, go_on, arg, answer);
}

static int remote_where(void *ctx, struct hash128 *cluster, struct wal_pos *pos) {
  struct remote *r = ctx;
  struct buf answer = {0};
  const size_t url_at = sizeof cluster->b + WAL_POS_BYTES;
  int rc = ask(r, "WHERE", NULL, ANSWER_MS, NULL, NULL, &answer);
  if (rc == DW_OK && (answer.len <= url_at || !memchr(answer.data + url_at, 0, answer.len - url_at)))
    rc = dw_fail(DW_IO, "%s sent a reply to DW.BACKUP WHERE that has no valid log position", r->address);
  if (rc == DW_OK) {
    memcpy(cluster->b, answer.data, sizeof cluster->b);
    *pos = wal_pos_get(answer.data + sizeof cluster->b);
    r->cluster = *cluster;
    snprintf(r->url, sizeof r->url, "%s", (const char *)answer.data + url_at);
    const size_t flags_at = url_at + strlen((const char *)answer.data + url_at) + 1;
    r->sends_erasures = flags_at < answer.len && answer.data[flags_at] & BACKUP_SENDS_ERASURES;
  }
  buf_free(&answer);
  return rc;
}

static int remote_begin(void *ctx, int (*go_on)(void *), void *arg, struct base *out) {
  struct remote *r = ctx;
  struct buf answer = {0};
  int rc = ask(r, "BEGIN", NULL, BEGIN_MS, go_on, arg, &answer);
  if (rc == DW_OK && (rc = base_decode(answer.data, answer.len, out)))
    dw_fail_prefix(rc, "cannot read the backup manifest that %s sent", r->address);
  r->has_erasures = rc == DW_OK && out->copy.features & BLOCK_FEATURE_ERASURE;
  buf_free(&answer);
  return rc;
}

static int remote_read(void *ctx, uint32_t chunk, struct buf *out) {
  char number[16];
  snprintf(number, sizeof number, "%u", chunk);
  return ask(ctx, "READ", number, ANSWER_MS, NULL, NULL, out);
}

static int remote_erasures(void *ctx, uint64_t cursor, struct buf *page) {
  char number[24];
  snprintf(number, sizeof number, "%llu", (ull)cursor);
  return ask(ctx, "ERASURES", number, ANSWER_MS, NULL, NULL, page);
}

static void say_result(struct archive_cli *u, const dw_backup_result *r) {
  const uint64_t took_ms = archive_cli_end_progress(u);
  if (!r->made) {
    printf("no new base backup is needed: the existing backup of LSN %llu and the archived log can restore this node, "
           "with about %s of replay\n",
           (ull)r->lsn, archive_cli_duration(r->replay_ms).text);
    return;
  }
  printf("base of LSN %llu, %s, written to %s in %s", (ull)r->lsn, archive_cli_size(r->bytes).text, u->bucket->url,
         archive_cli_duration(took_ms).text);
  if (r->sent_bytes < r->bytes)
    printf("; %s had already been uploaded", archive_cli_size(r->bytes - r->sent_bytes).text);
  putchar('\n');
}

static int back_up(struct archive_cli *u, const char *address, const dw_backup_options *opt,
                   const struct retention_policy *rule) {
  struct remote r = {.address = address, .destination = u->bucket->url};
  struct backup_source source = {&r, remote_where, remote_begin, remote_read, NULL, NULL};
  struct buf answer = {0};
  struct wal_pos pos;
  dw_backup_result result;
  int rc = resp_client_open(address, ANSWER_MS, BASE_MAX_BYTES, take_answer, &r, &r.client);
  if (rc == DW_OK) rc = remote_where(&r, &r.cluster, &pos); /* before anything is created at the URL */
  if (r.sends_erasures) source.erasures = remote_erasures;
  if (rc == DW_OK) rc = backup_begin_archive(u->bucket, r.url);
  if (rc == DW_OK) rc = backup_from(env_posix(), u->bucket, &source, opt, &result);
  /* closing the connection ends it too */
  if (rc == DW_OK && result.made) (void)ask(&r, "END", NULL, ANSWER_MS, NULL, NULL, &answer);
  resp_client_close(r.client);
  buf_free(&answer);
  if (rc) return archive_cli_fail(u, rc);
  if (r.has_erasures && !r.sends_erasures && strcmp(r.url, r.destination) != 0)
    archive_cli_print(u, "warning: the node runs an older release and cannot send its erasures, so a restore of an "
                         "earlier backup may bring erased keys back");
  say_result(u, &result);
  return rule ? archive_cli_prune(u, &r.cluster, rule, false) : EXIT_OK;
}

/* ---- shards ------------------------------------------------------------------------------------------ */

/* `before` is the look that preceded the last round of backups, or NULL. A slot that is in two backups does no harm,
 * because its generation says which one is newer. */
static bool needs_backup(const struct deployed_shard *s, struct deployment *before) {
  const struct deployed_shard *was = before ? deployment_find(before, s->entry.name) : NULL;
  return !was || !was->map || was->entry.incarnation != s->entry.incarnation ||
         was->map->last_gain != s->map->last_gain;
}

static bool any_needs_backup(const struct deployment *d, struct deployment *before) {
  bool any = false;
  for (size_t i = 0; i < d->count; i++) any |= needs_backup(&d->shards[i], before);
  return any;
}

/* A shard that fails does not keep the others from their backups. */
static int back_up_round(struct archive_cli *u, const struct deployment *d, struct deployment *before,
                         const dw_backup_options *opt, const struct retention_policy *rule) {
  int code = EXIT_OK;
  for (const struct deployed_shard *s = d->shards; s < d->shards + d->count; s++) {
    if (interrupt_signal())
      return cli_fail("backup", 128 + interrupt_signal(), "interrupted before shard %s", s->entry.name);
    if (!needs_backup(s, before)) continue;
    printf("shard %s, cluster %s%s\n", s->entry.name, archive_cli_hash(&s->entry.history.cluster_id).text,
           before ? ", again because slots have moved" : "");
    fflush(stdout);
    load_progress_init(&u->progress);
    const int result =
        s->map ? back_up(u, s->primary, opt, rule) : cli_fail("backup", EXIT_RUNTIME, "%s", s->error.text);
    if (result)
      code = cli_fail("backup", result, "shard %s has failed, so the set of backups is incomplete", s->entry.name);
  }
  return code;
}

/* Takes ownership of the deployment. */
static int back_up_shards(struct archive_cli *u, const char *address, struct deployment *d,
                          const dw_backup_options *opt, const struct retention_policy *rule) {
  struct deployment *before = NULL;
  int code = EXIT_OK, rc = DW_OK;
  for (unsigned round = 0; rc == DW_OK && d && any_needs_backup(d, before); round++) {
    if (round == SHARD_ROUNDS) rc = owners_fail_moving();
    if (rc || (code = back_up_round(u, d, before, opt, rule))) break;
    deployment_free(before);
    before = d;
    rc = owners_find(address, ANSWER_MS, &d);
  }
  if (rc) code = cli_fail("backup", EXIT_RUNTIME, "the backups may not cover every slot: %s", dw_last_error());
  if (code == EXIT_OK && d)
    printf("the backups of %zu shards cover every slot, but have no common point in time\n", d->count);
  deployment_free(before);
  deployment_free(d);
  return code;
}

/* ---- the command ------------------------------------------------------------------------------------- */

static struct {
  const char *from, *rate, *max_replay, *keep;
  bool one_shard;
} flag;

static int back_up_all(struct archive_cli *u, const char *address, const dw_backup_options *opt,
                       const struct retention_policy *rule) {
  struct deployment *d = NULL;
  const int rc = flag.one_shard ? DW_OK : owners_look(address, ANSWER_MS, &d);
  if (rc) return archive_cli_fail(u, rc);
  return d ? back_up_shards(u, address, d, opt, rule) : back_up(u, address, opt, rule);
}

static int run(struct cli_call *c) {
  struct archive_cli u;
  struct retention_policy rule;
  dw_backup_options opt = {
      .max_replay_ms = DEFAULT_MAX_REPLAY_MS, .progress = archive_cli_progress, .progress_arg = &u};
  if (flag.rate && !parse_size(flag.rate, &opt.bytes_per_s))
    return cli_fail("backup", EXIT_CONFIG, "--rate '%.60s': expected bytes per second, such as 50MiB", flag.rate);
  if (flag.max_replay && !parse_duration_ms(flag.max_replay, &opt.max_replay_ms))
    return cli_fail("backup", EXIT_CONFIG,
                    "--max-replay '%.60s': expected a duration such as 10m, or 0 to always make a base backup",
                    flag.max_replay);
  if (archive_cli_retention("backup", flag.keep, &rule)) return EXIT_CONFIG;
  char *address = cli_node(flag.from);
  if (!address) return cli_fail("backup", EXIT_CONFIG, "--from: %s", dw_last_error());
  (void)interrupt_install();
  int code = archive_cli_open_waiting(&u, "backup", c->word[0]);
  if (code == EXIT_OK) code = archive_cli_check_writer(&u);
  if (code == EXIT_OK) code = back_up_all(&u, address, &opt, flag.keep ? &rule : NULL);
  archive_cli_close(&u);
  free(address);
  return code;
}

/* clang-format off */
cli_table cli_backup = {
  {"backup", NULL, "URL", 1, 1, run, CLI_ACTS | CLI_DIALS, "store a base backup of a running node in an archive",
   "Stores a base backup of a running node in the archive at URL, which is file:///DIR or s3://BUCKET/PREFIX. The "
   "backup is skipped if the archive can already restore the node with less log replay than --max-replay. If the "
   "command is interrupted, run it again to resume. See docs/operations/backup/backups.md.\n"
   "If the node is a shard, the primary of each shard is backed up, each under its own cluster id. The command fails "
   "unless the backups cover every slot.",
   FLAGS(OPTION_OR("--from", "HOST:PORT", flag.from, "6400", "the --resp port of the node to back up [6400]"),
         SWITCH("--one-shard", flag.one_shard, "if the node is a shard, back up only that node"),
         OPTION("--rate", "SIZE", flag.rate, "limit the backup to SIZE bytes per second"),
         OPTION("--max-replay", "TIME", flag.max_replay,
                "skip the backup if a restore would replay the log for less than TIME; 0 always makes a backup [10m]"),
         KEEP_FLAG(flag.keep))},
  {0}};
