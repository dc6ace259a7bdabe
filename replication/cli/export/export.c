/* `dabbawal export NODE|DIR`. It reads the snapshot of a change feed, from a node or from a read-only engine. The
 * snapshots of shards are opened together, and read one after the other. */
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/erasure/interface/filter.h"
#include "replication/cli/cli.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/export/export_format.h"
#include "replication/cli/export/export_libraries.h"
#include "replication/cli/feed/feed_client.h"
#include "replication/cli/interrupt.h"
#include "replication/cli/load/load_progress.h"
#include "replication/cli/request.h"
#include "replication/cli/shards/owners.h"
#include "replication/server/config/config.h"
#include "replication/server/status/status_fields.h"
#include "wal/base/status.h"

#define WRITE_BYTES (256u << 10)
#define WAIT_MS 1000u

typedef unsigned long long ull;

/* ---- output -------------------------------------------------------------------------------------- */

/* Where an export goes: standard output, or a file that gets its name only when it is complete and on disk. */
struct export_output {
  const char *path; /* NULL means standard output */
  char *partial;    /* the file's name until it is complete */
  int fd;
  uint64_t bytes; /* written so far */
  bool broken;    /* a write has failed */
};

static int export_output_open(struct export_output *o) {
  const char *path = o->path;
  struct stat st;
  char *partial;
  if (!path) return DW_OK;
  if (!*path || (lstat(path, &st) == 0 && !S_ISREG(st.st_mode)))
    return dw_fail(DW_INVALID, "'%s' is not a regular file; redirect standard output instead of using --output", path);
  if (asprintf(&partial, "%s.partial-XXXXXX", path) < 0) return dw_fail_nomem(strlen(path));
  if ((o->fd = mkostemp(partial, O_CLOEXEC)) < 0) {
    const int rc = dw_fail_errno(errno, "cannot create %s", path);
    free(partial);
    return rc;
  }
  o->partial = partial;
  return DW_OK;
}

static int fail_write(struct export_output *o) {
  o->broken = true;
  return dw_fail_errno(errno, "cannot write to %s", o->path ? o->path : "standard output");
}

/* Blocks until everything is written. Fails with DW_CLOSED if interrupt.h has seen a signal. */
static int export_output_write(struct export_output *o, const void *bytes, size_t n) {
  for (size_t at = 0; at < n;) {
    const ssize_t written = write(o->fd, (const char *)bytes + at, n - at);
    if (written >= 0) {
      at += (size_t)written;
      o->bytes += (uint64_t)written;
    } else if (errno == EAGAIN) { /* another process has made the pipe non-blocking */
      poll(&(struct pollfd){.fd = o->fd, .events = POLLOUT}, 1, -1);
    } else if (errno != EINTR) {
      return fail_write(o);
    }
    if (at < n && interrupt_signal()) {
      o->broken = true;
      return dw_fail(DW_CLOSED, "interrupted by a signal");
    }
  }
  return DW_OK;
}

/* Overwrites `path`. */
static int sync_parent(char *path) {
  const char *parent = dirname(path);
  const int fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (fd < 0) return DW_OK; /* the user may be allowed to write to the directory, but not to read it */
  const int rc = fsync(fd) && errno != EINVAL ? dw_fail_errno(errno, "cannot sync the directory %s", parent) : DW_OK;
  close(fd);
  return rc;
}

/* Syncs the output if it is a file, and replaces any previous file at the path. Network file systems may report a full
 * disk only at the sync. */
static int export_output_finish(struct export_output *o) {
  struct stat st;
  if (fstat(o->fd, &st) == 0 && S_ISREG(st.st_mode) && fsync(o->fd) && errno != EINVAL) return fail_write(o);
  if (!o->path) return DW_OK;
  if (rename(o->partial, o->path)) return dw_fail_errno(errno, "cannot rename %s to %s", o->partial, o->path);
  const int rc = sync_parent(o->partial);
  free(o->partial);
  o->partial = NULL;
  return rc;
}

/* Deletes an unfinished file. */
static void export_output_close(struct export_output *o) {
  if (o->path && o->fd >= 0) close(o->fd);
  if (o->partial) unlink(o->partial);
  free(o->partial);
}

/* ---- the command --------------------------------------------------------------------------------- */

struct export {
  bool strong, one_shard;
  bool unchecked; /* damage may hide an erasure */
  struct feed_client *clients[MAX_SHARDS];
  size_t client_count, current; /* the count is 0 if the source is a directory */
  struct shard_part part;       /* has a name if only that shard is exported */
  dw_engine *engine;
  dw_feed *feed;
  struct export_writer writer;
  struct export_output output;
  struct load_progress progress;
  dw_lsn lsn;
};

static void close_clients(struct export *x) {
  while (x->client_count) feed_client_close(x->clients[--x->client_count]);
}

/* The libraries of functions come from the first node. */
static int open_node(struct export *x, const char *address, const dw_feed_options *options) {
  struct feed_client *client = NULL;
  int rc = feed_client_open(address, NULL, &client);
  if (rc) return rc;
  x->clients[x->client_count++] = client;
  if (x->client_count == 1 && !options->prefix.size) {
    buf_free(&x->writer.libraries);
    rc = export_libraries(client, NULL, x->strong, &x->writer);
  }
  return rc ? rc : feed_client_open_feed(client, options, FEED_PATIENCE_MS);
}

/* A snapshot shows the slots that its shard has at that moment. So the snapshots cover each slot once if no slot moves
 * while they are opened. */
static int open_shards(struct export *x, const char *address, struct deployment **d, const dw_feed_options *options) {
  int rc = DW_OK;
  bool moved = true;
  for (unsigned attempt = 0; rc == DW_OK && moved; attempt++) {
    if (attempt == OWNERS_ATTEMPTS) return owners_fail_moving();
    close_clients(x);
    for (size_t i = 0; rc == DW_OK && i < (*d)->count; i++) rc = open_node(x, (*d)->shards[i].primary, options);
    if (rc == DW_OK) rc = owners_refresh(address, FEED_PATIENCE_MS, d, &moved);
  }
  x->writer.shards = x->client_count;
  return rc;
}

static int open_nodes(struct export *x, const char *address, const dw_feed_options *options) {
  struct deployment *d = NULL;
  int rc = x->one_shard ? shard_part_of_node(address, &x->part) : owners_find(address, FEED_PATIENCE_MS, &d);
  if (rc == DW_OK) rc = d ? open_shards(x, address, &d, options) : open_node(x, address, options);
  deployment_free(d);
  return rc;
}

/* `address` is NULL for a directory. */
static int open_source(struct export *x, const char *dir, const char *address, const char *prefix) {
  dw_feed_options options = {.flags = DW_FEED_SNAPSHOT_ONLY, .prefix = {prefix, strlen(prefix)}};
  if (address && x->strong) options.read.consistency = DW_STRONG;
  if (address) return open_nodes(x, address, &options);
  int rc = cli_open_read_only(dir, &x->engine);
  if (rc == DW_OK) rc = shard_part_of_engine(x->engine, &x->part);
  if (rc == DW_OK && !*prefix) rc = export_libraries(NULL, x->engine, x->strong, &x->writer);
  if (rc || (rc = dw_feed_open(x->engine, &options, &x->feed)) != DW_CORRUPT) return rc;
  /* A damaged directory may be the last copy of the data. */
  cli_wrong("export", "warning: %s", dw_last_error());
  x->unchecked = true;
  erasure_filter_accept_damage(x->engine);
  return dw_feed_open(x->engine, &options, &x->feed);
}

static int flush(struct export *x) {
  const int rc = export_output_write(&x->output, x->writer.out.data, x->writer.out.len);
  x->writer.out.len = 0;
  load_progress_show(&x->progress, x->writer.records, x->output.bytes, 0, false);
  return rc;
}

static int copy_change(struct export *x) {
  const dw_change *change;
  if (interrupt_signal()) return dw_fail(DW_CLOSED, "interrupted by a signal");
  int rc = x->client_count ? feed_client_next(x->clients[x->current], WAIT_MS, &change)
                           : dw_feed_next(x->feed, WAIT_MS, &change);
  if (rc) return rc == DW_TIMEOUT ? DW_OK : rc;
  if (change->kind == DW_CHANGE_SNAPSHOT_BEGIN && x->current) return DW_OK;
  if (change->kind == DW_CHANGE_SNAPSHOT_END && ++x->current < x->client_count) return DW_OK;
  x->lsn = change->lsn;
  rc = export_write(&x->writer, change);
  return rc || (x->writer.out.len < WRITE_BYTES && !x->writer.ended) ? rc : flush(x);
}

/* The output of a failed export ends after a whole record, unless writing is what failed. */
static int report_failure(struct export *x) {
  const int code = cli_fail("export", interrupt_signal() ? 128 + interrupt_signal() : EXIT_RUNTIME, "%s. %s",
                            dw_last_error(), x->writer.begun ? "The export is incomplete" : "Nothing was exported");
  const char *failure = x->writer.format->failure;
  if (!x->output.path && !x->output.broken) export_output_write(&x->output, failure, strlen(failure));
  return code;
}

static int report_success(const struct export *x) {
  fprintf(stderr, "exported %llu keys (%llu records, %s) ", (ull)x->writer.keys, (ull)x->writer.records,
          words_bytes((double)x->output.bytes).text);
  if (x->writer.shards)
    fprintf(stderr, "from %zu shards; each has its own snapshot, so there is no common point in time\n",
            x->writer.shards);
  else
    fprintf(stderr, "as of LSN %llu\n", (ull)x->lsn);
  if (x->part.name[0])
    fprintf(stderr, "the export has only shard %s, with %u of the %u slots\n", x->part.name, x->part.slot_count,
            SLOT_COUNT);
  if (x->writer.doubtful_pending)
    cli_wrong("export",
              "warning: up to %llu pending entries refer to deleted stream entries, and RESP cannot restore "
              "those; the formats jsonl and csv can",
              (ull)x->writer.doubtful_pending);
  if (x->writer.formulas)
    cli_wrong("export",
              "warning: a spreadsheet may run %llu of the cells as formulas; to open the file in one, export it with "
              "--escape-formulas",
              (ull)x->writer.formulas);
  return x->unchecked ? cli_fail("export", EXIT_RUNTIME, "the export is complete, but may hold erased data") : EXIT_OK;
}

static int run(struct export *x, const char *source, const char *address, const char *prefix, const char *path) {
  int rc = open_source(x, source, address, prefix); /* may prompt for a password, which Ctrl-C should simply end */
  interrupt_install();
  signal(SIGPIPE, SIG_IGN); /* these two would end the process without a message */
  signal(SIGXFSZ, SIG_IGN);
  x->output = (struct export_output){.fd = path ? -1 : STDOUT_FILENO, .path = path};
  if (rc == DW_OK) rc = export_output_open(&x->output);
  load_progress_init(&x->progress);
  while (rc == DW_OK && !x->writer.ended) rc = copy_change(x);
  if (rc == DW_OK) rc = export_output_finish(&x->output);
  load_progress_clear(&x->progress);
  const int code = rc ? report_failure(x) : report_success(x);
  export_output_close(&x->output);
  export_writer_free(&x->writer);
  close_clients(x);
  dw_feed_close(x->feed);
  (void)dw_close(x->engine);
  return code;
}

static const struct export_format *find_format(const char *name) {
  static const struct export_format *const formats[] = {&export_jsonl, &export_csv, &export_resp, NULL};
  const struct export_format *const *f = formats;
  while (*f && strcasecmp(name, (*f)->name) != 0) f++;
  return *f;
}

static const struct export_format *default_format(const char *path) {
  const char *dot = path ? strrchr(path, '.') : NULL;
  const struct export_format *format = dot ? find_format(dot + 1) : NULL;
  return format ? format : &export_jsonl;
}

static struct {
  const char *prefix, *format, *output;
  bool strong, escape_formulas, one_shard;
} flag;

static int run_export(struct cli_call *c) {
  struct export x = {
      .strong = flag.strong, .one_shard = flag.one_shard, .writer.escape_formulas = flag.escape_formulas};
  const char *source = c->word[0], *path = flag.output && strcmp(flag.output, "-") != 0 ? flag.output : NULL;
  struct stat st;
  x.writer.format = flag.format ? find_format(flag.format) : default_format(path);
  if (!x.writer.format)
    return cli_fail("export", EXIT_CONFIG, "--format: '%.200s' is not jsonl, csv or resp", flag.format);
  if (x.writer.escape_formulas && x.writer.format != &export_csv)
    return cli_fail("export", EXIT_CONFIG, "--escape-formulas needs --format csv");
  if ((stat(source, &st) || S_ISSOCK(st.st_mode)) && !cli_address(c, source)) return EXIT_CONFIG;
  const int code = run(&x, source, c->address, flag.prefix, path);
  if (code == EXIT_OK && !x.writer.keys && strchr(flag.prefix, '*'))
    cli_wrong("export", "warning: no key begins with '%.200s'; --prefix takes a prefix, not a pattern", flag.prefix);
  return code;
}

/* clang-format off */
cli_table cli_export = {
  {"export", NULL, "NODE|DIR", 1, 1, run_export, CLI_DIALS, "write all keys as JSON Lines, CSV or Redis commands",
   "Writes one snapshot of all databases, with types and expiry times, to standard output. NODE is the --resp port of "
   "any node. DIR is a data directory, which may be in use and is not modified. `dabbawal load` reads all three "
   "formats, and `redis-cli --pipe` reads resp. If the export is cut short, the exit code is 1 and the output lacks "
   "its end marker. See docs/guides/export-import.md.\n"
   "If NODE is a shard, the export has each key of all shards once, but no common point in time.",
   FLAGS(OPTION("--format", "jsonl|csv|resp", flag.format,
                "output format; by default the extension of --output, or else jsonl"),
         OPTION_OR("--prefix", "PREFIX", flag.prefix, "", "only export the keys that begin with this"),
         OPTION("--output", "FILE", flag.output,
                "write to this file, which is created or replaced only if the export succeeds"),
         SWITCH("--strong", flag.strong, "make a follower catch up with its primary first"),
         SWITCH("--one-shard", flag.one_shard, "if NODE is a shard, export only the keys that NODE serves"),
         SWITCH("--escape-formulas", flag.escape_formulas,
                "with csv, keep spreadsheets from running cells as formulas"))},
  {0}};
