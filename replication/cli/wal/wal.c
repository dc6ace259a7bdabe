/* `dabbawal wal dump DIR`, and where all of `dabbawal wal ...` begins: which log is meant. Of a running node or of a
 * dead one.
 *
 * DIR is a data directory (then the log of the generation that NODE names, or the newest one if NODE is gone) or a log
 * directory itself. Nothing is written or locked. */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "engine/apply/apply_v2.h"
#include "engine/collections/changes.h"
#include "engine/collections/list.h"
#include "engine/collections/zset.h"
#include "engine/commit/submit/write_user.h"
#include "engine/format/format_key.h"
#include "engine/lifecycle/identity.h"
#include "replication/cli/commands.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/wal/wal.h"
#include "replication/server/config/config.h"
#include "replication/server/daemon.h"
#include "replication/server/users/users.h"
#include "wal/base/rfc3339.h"
#include "wal/base/status.h"
#include "wal/wal.h"

#define SHOWN_BYTES 64u
#define SHOWN_ELEMENTS 8u

/* ---- which log --------------------------------------------------------------------------------- */

struct listing {
  bool node, segments;
  unsigned newest; /* generation of a wal-%06u directory, 0: none */
};

static int on_entry(void *arg, const char *name, bool is_dir) {
  struct listing *l = arg;
  dw_lsn lsn;
  uint64_t seq;
  uint64_t g;
  if (!is_dir && strcmp(name, "NODE") == 0) l->node = true;
  if (!is_dir && segment_name_parse(name, &lsn, &seq)) l->segments = true;
  if (is_dir && strncmp(name, "wal-", 4) == 0 && parse_number(name + 4, 1, UINT32_MAX, &g) && g > l->newest)
    l->newest = (unsigned)g;
  return 0;
}

static int find_log(const char *dir, char **out) {
  struct env *env = env_posix();
  struct listing l = {0};
  struct node_file node;
  int rc = env->ops->list(env, dir, on_entry, &l);
  if (rc == DW_NOT_FOUND) return dw_fail(rc, "%s: no such directory", dir);
  if (rc) return rc;
  if (l.segments) {
    *out = strdup(dir);
    return *out ? DW_OK : dw_fail_nomem(strlen(dir));
  }
  if (l.node) {
    rc = node_file_load(env, dir, &node);
    if (rc) return rc;
    l.newest = node.generation;
  }
  if (!l.newest) return dw_fail(DW_NOT_FOUND, "%s: not a dabbawal data directory or log directory", dir);
  *out = path_generation(dir, "wal", l.newest);
  return *out ? DW_OK : DW_NO_MEMORY;
}

/* Whether `log` is the log that the NODE file in `dir` names. */
static bool is_log_of(const char *dir, const char *log) {
  struct stat given, named;
  char *current = NULL;
  const bool same = find_log(dir, &current) == DW_OK && stat(current, &named) == 0 && stat(log, &given) == 0 &&
                    named.st_dev == given.st_dev && named.st_ino == given.st_ino;
  free(current);
  return same;
}

/* Sets *replaced if the search has failed because the node has installed a checkpoint, which comes with a new log. */
static int search_directory(const char *dir, dw_lsn from, struct erasure_filter *filter, bool *replaced) {
  char parent[PATH_MAX], *log = NULL;
  snprintf(parent, sizeof parent, "%s/..", dir);
  int rc = find_log(dir, &log);
  if (rc) return rc;
  if (strcmp(dir, log) == 0) dir = is_log_of(parent, log) ? parent : NULL;
  rc = erasure_filter_add_directory(filter, env_posix(), dir, log, from);
  const struct dw_message why = dw_error_keep();
  *replaced = rc == DW_CORRUPT && dir && !is_log_of(dir, log);
  free(log);
  return dw_fail_again(rc, &why);
}

int cli_find_erasures(const char *command, const char *dir, dw_lsn from, struct erasure_filter *filter,
                      bool *unchecked) {
  bool replaced = false;
  int rc = search_directory(dir, from, filter, &replaced);
  if (replaced) rc = search_directory(dir, from, filter, &replaced);
  *unchecked = rc == DW_CORRUPT;
  if (*unchecked) cli_wrong(command, "warning: %s", dw_last_error());
  return *unchecked ? DW_OK : rc;
}

int cli_fail_unchecked(int rc) {
  return rc ? dw_fail_prefix(rc, "the output may hold erased data")
            : dw_fail(DW_CORRUPT, "the output may hold erased data, because not all erasures could be read");
}

/* ---- dump -------------------------------------------------------------------------------------- */

/* For --who. */
struct writers {
  dw_engine *e; /* NULL: there are ids alone */
  uint32_t id;  /* the last one that was looked up */
  char name[USER_NAME_BYTES];
};

struct dump {
  struct writers *who; /* NULL: not asked for */
  bool values;         /* keys and values whole */
  dw_lsn from;
  uint64_t tag; /* what values with a header begin with */
  struct erasure_filter *erasures;
  const struct diverged_header *diverged; /* set if the LSNs belong to another history than the erasures */
  struct buf scratch;
  int rc;
};

void cli_print_bytes(const uint8_t *p, size_t n, bool whole) {
  size_t shown = !whole && n > SHOWN_BYTES ? SHOWN_BYTES : n;
  putchar('"');
  for (size_t i = 0; i < shown; i++) {
    switch (p[i]) {
    case '\n': fputs("\\n", stdout); break;
    case '\t': fputs("\\t", stdout); break;
    case '\r': fputs("\\r", stdout); break;
    case '"': fputs("\\\"", stdout); break;
    case '\\': fputs("\\\\", stdout); break;
    default:
      if (p[i] >= 0x20 && p[i] < 0x7f)
        putchar(p[i]);
      else
        printf("\\%03o", p[i]);
    }
  }
  putchar('"');
  if (shown < n) printf("... (%zu bytes)", n);
}

void cli_print_database(uint8_t ns) {
  if (ns != NS_USER) printf("(db %d) ", ns - NS_DATABASE_1 + 1);
}

static void print_time(uint64_t ms) {
  const time_t s = (time_t)(ms / 1000);
  struct tm tm = {0};
  char when[40];
  gmtime_r(&s, &tm);
  strftime(when, sizeof when, "%Y-%m-%dT%H:%M:%S", &tm);
  printf(" %s.%03uZ", when, (unsigned)(ms % 1000));
}

void cli_print_deadline(uint64_t ms) {
  if (!ms) return;
  fputs(" until", stdout);
  print_time(ms);
}

static void print_slice(struct slice s, bool whole) {
  putchar(' ');
  cli_print_bytes(s.data, s.n, whole);
}

static void print_key(uint8_t ns, struct slice key, bool whole) {
  cli_print_database(ns);
  cli_print_bytes(key.data, key.n, whole);
}

static void print_element(const struct change *c, const struct changed_element *e, bool whole) {
  const uint8_t type = c->head.type;
  const bool deleted = e->state == ELEMENT_DELETED;
  struct slice strings = e->entry.strings, string;
  printf("    %s", deleted ? "removed" : e->state == ELEMENT_PUT ? "written" : "has");
  if (type == VALUE_SPLIT)
    printf(" at %lld", (long long)e->position);
  else if (type == VALUE_STREAM)
    printf(" %llu-%llu", (unsigned long long)e->entry.id.ms, (unsigned long long)e->entry.id.seq);
  else if (type != VALUE_LIST)
    print_slice(e->field, whole);
  else if (!deleted)
    printf(" [%llu]", (unsigned long long)e->position - (unsigned long long)list_first_position(&c->metadata));
  while (stream_take_string(&strings, &string)) print_slice(string, whole);
  if (!deleted && (type == VALUE_HASH || type == VALUE_LIST || type == VALUE_SPLIT)) print_slice(e->value, whole);
  if (!deleted && type == VALUE_ZSET) printf(" %.17g", zset_score_of(e->value));
  if (!deleted && e->deadline_ms) printf(" expires_ms %llu", (unsigned long long)e->deadline_ms);
  putchar('\n');
}

/* The log does not have the value of a removed list element, so the counts are all that can be shown of it. */
static void print_elements(const struct change *c, bool whole) {
  struct changed_element e;
  unsigned long long n = 0;
  for (struct element_cursor at = {0}; change_next_element(c, &at, &e);) {
    if (e.state == ELEMENT_DELETED ? c->head.type == VALUE_LIST : e.state == ELEMENT_UNCHANGED && !whole) continue;
    if (++n <= SHOWN_ELEMENTS || whole) print_element(c, &e, whole);
  }
  if (n > SHOWN_ELEMENTS && !whole) printf("    and %llu more\n", n - SHOWN_ELEMENTS);
}

static void print_collection(const struct change *c, bool whole) {
  const struct collection *m = &c->metadata;
  printf("%s ", collection_operation_name(m->operation));
  print_key(c->ns, c->key, whole);
  if (c->old_ns) {
    fputs(" from ", stdout);
    print_key(c->old_ns, c->old_key, whole);
  }
  printf(" (%s, ", value_type_name(m->type));
  if (m->type == VALUE_SPLIT) {
    printf("%llu bytes)", (unsigned long long)m->bytes);
    return;
  }
  if (!c->replaces && m->previous_count != m->count) printf("%llu -> ", (unsigned long long)m->previous_count);
  printf("%llu elements%s)", (unsigned long long)m->count, c->emptied ? ", deleted" : "");
}

static void print_op(const struct change *c, bool whole) {
  static const char *const names[] = {[OP_DELETE] = "delete", [OP_PUT] = "put", [OP_DELETE_RANGE] = "delete-range"};
  const struct wal_op *op = &c->op;
  printf("%s ", names[op->type]);
  if (c->kind == CHANGE_INTERNAL) {
    fputs("(system)", stdout);
    print_slice((struct slice){op->key, op->klen}, whole);
    if (op->type != OP_DELETE) print_slice((struct slice){op->val, op->vlen}, whole);
    return;
  }
  print_key(c->ns, c->key, whole);
  if (c->kind == CHANGE_STRING || c->value.n) print_slice(c->value, whole);
  if (v2_is_flush(op)) fputs(" (all keys)", stdout);
}

static void print_writer(struct writers *w, uint32_t id) {
  if (id && id != w->id && (!w->e || users_name_of(w->e, id, w->name) != DW_OK)) w->name[0] = 0;
  if (id) w->id = id;
  if (!id)
    fputs(" by nobody", stdout);
  else
    printf(" by user %u%s", id, w->name[0] ? " " : "");
  if (id && w->name[0]) cli_print_bytes((const uint8_t *)w->name, strlen(w->name), true);
}

static int is_erased(const struct dump *d, const struct change *c, struct data_age age, bool *erased) {
  enum erasure_verdict verdict = DATA_KEPT;
  if (c->kind == CHANGE_INTERNAL) return erasure_filter_system_op(d->erasures, &c->op, age, erased);
  int rc = c->kind == CHANGE_RANGE ? DW_OK : erasure_filter_key(d->erasures, c->key, age, &verdict);
  if (rc == DW_OK && verdict == DATA_KEPT && c->kind == CHANGE_COLLECTION && c->old_ns)
    rc = erasure_filter_key(d->erasures, c->old_key, age, &verdict);
  *erased = verdict != DATA_KEPT;
  return rc;
}

const char *cli_commit_cause(const struct wal_commit *c) {
  if (commit_has_extension(c, EXT_MOVED_IN)) return "copied from another shard";
  if (commit_has_extension(c, EXT_MOVED_OUT)) return "belongs to another shard";
  return commit_has_extension(c, EXT_SWEPT) ? "expired or evicted" : NULL;
}

static int print_commits(struct dump *d, const struct block_header *h, const uint8_t *raw, size_t n) {
  size_t off = 0;
  struct wal_commit c;
  int rc;
  for (dw_lsn lsn = h->first_lsn; (rc = payload_next_commit(raw, n, &off, &c)) == DW_OK; lsn++) {
    struct change_reader reader = changes_begin(d->tag, c.body, c.body_bytes);
    struct change change;
    struct added_walk sums;
    int64_t added;
    if (lsn < d->from) continue;
    added_walk_begin(&sums, &c);
    const char *cause = cli_commit_cause(&c);
    const struct data_age age = d->diverged ? erasure_age_of_diverged(d->diverged, h) : (struct data_age){.lsn = lsn};
    while ((rc = changes_next(&reader, &change)) == DW_OK) {
      const bool is_increment = added_walk_has(&sums, change.index, &added);
      bool erased;
      if ((rc = is_erased(d, &change, age, &erased))) return rc;
      printf("  %llu ", (unsigned long long)lsn);
      if (erased) {
        puts(change.kind == CHANGE_INTERNAL ? "(system) (hidden by an erasure)" : "(erased)");
        continue;
      }
      (change.head.type ? print_collection : print_op)(&change, d->values);
      cli_print_deadline(change.head.deadline_ms);
      if (is_increment) printf(" (%+lld)", (long long)added);
      if (d->who) print_writer(d->who, write_user_of_commit(&c));
      if (cause && change.kind != CHANGE_INTERNAL) printf(" (%s)", cause);
      putchar('\n');
      if (change.head.type) print_elements(&change, d->values);
    }
    d->tag = reader.tag;
    if (rc != DW_NOT_FOUND) return rc;
  }
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static void print_block(const char *path, uint64_t off, const struct wal_block *b) {
  const struct block_header *h = &b->h;
  char chain[33];
  struct epoch_record began; /* by the clock of who began it; its block has the time of the one before */
  const bool epoch = h->kind == BLOCK_EPOCH &&
                     epoch_record_decode(b->bytes + WAL_BLOCK_HEADER_BYTES, h->stored_bytes, &began) == DW_OK;
  const uint64_t wall_ns = epoch ? began.wall_ns : h->wall_ns;
  hash128_hex(&h->chain, chain);
  const char *name = path ? strrchr(path, '/') : NULL;
  if (path) printf("%s:%llu ", name ? name + 1 : path, (unsigned long long)off);
  if (h->kind == BLOCK_EPOCH)
    printf("epoch %llu begins after LSN %llu", (unsigned long long)h->epoch, (unsigned long long)h->first_lsn - 1);
  else
    printf("block LSN %llu..%llu epoch %llu commit_lsn %llu", (unsigned long long)h->first_lsn,
           (unsigned long long)block_last_lsn(h), (unsigned long long)h->epoch, (unsigned long long)h->commit_lsn);
  printf(" %s", rfc3339_format(wall_ns).text);
  printf(" origin %llu %s %u/%u bytes chain %s", (unsigned long long)h->origin_id,
         h->codec == BLOCK_ZSTD ? "zstd" : "raw", h->stored_bytes, h->raw_bytes, chain);
  if (h->need.regions) printf(" regions %u", h->need.regions);
  if (h->flags & BLOCK_FEATURES) printf(" requires %s", block_feature_names(h->flags).text);
  putchar('\n');
}

static int dump_block(struct dump *d, const char *path, uint64_t off, const struct wal_block *b, struct buf *scratch) {
  const uint8_t *raw;
  size_t n;
  print_block(path, off, b);
  if (b->h.kind != BLOCK_COMMITS) return DW_OK;
  int rc = wal_block_raw(b, scratch, &raw, &n);
  return rc ? rc : print_commits(d, &b->h, raw, n);
}

int cli_dump_diverged(const struct diverged_header *file, const struct wal_block *b, bool values,
                      struct erasure_filter *erasures, struct buf *scratch, uint64_t *tag) {
  struct dump d = {.values = values, .tag = *tag, .erasures = erasures, .diverged = file};
  const int rc = dump_block(&d, NULL, 0, b, scratch);
  *tag = d.tag;
  return rc;
}

static int on_block(void *arg, const char *path, uint64_t off, const struct wal_block *b) {
  struct dump *d = arg;
  d->rc = dump_block(d, path, off, b, &d->scratch);
  return d->rc || ferror(stdout); /* a closed pipe ends the walk */
}

/* ---- commands ---------------------------------------------------------------------------------- */

static int dump(const char *dir, const char *log, dw_lsn from, bool values, bool who) {
  struct writers writers = {0};
  if (who && cli_open_read_only(dir, &writers.e) != DW_OK)
    cli_wrong("wal dump", "showing user ids without names, because the store that holds the names cannot be opened: %s",
              dw_last_error());
  struct dump d = {
      .who = who ? &writers : NULL, .values = values, .from = from, .tag = format_key_of(env_posix(), dir)};
  struct wal_inspect how = {.on_block = on_block, .arg = &d, .from = from};
  struct wal_inspect_report r = {0};
  bool unchecked = false;
  int rc = erasure_filter_create(NULL, &d.erasures); /* an erasure is logged after the commits that it affects */
  if (rc == DW_OK) rc = cli_find_erasures("wal dump", dir, from ? from : 1, d.erasures, &unchecked);
  if (rc == DW_OK) rc = wal_inspect(env_posix(), log, &how, &r);
  const struct dw_message why = dw_error_keep();
  erasure_filter_destroy(d.erasures);
  buf_free(&d.scratch);
  if (writers.e) (void)dw_close(writers.e);
  rc = dw_fail_again(d.rc ? d.rc : rc, &why);
  return unchecked ? cli_fail_unchecked(rc) : rc;
}

static struct {
  const char *from, *repair_from;
  bool values, who;
} flag;

static int finish(const struct cli_call *c, char *log, int rc) {
  free(log);
  fflush(stdout);
  return rc ? cli_fail(cli_command_title(c->command).text, daemon_exit_code(rc), "%s", dw_last_error()) : EXIT_OK;
}

static int run_verify(struct cli_call *c) {
  char *log = NULL;
  const int rc = find_log(c->word[1], &log);
  return finish(c, log, rc ? rc : cli_wal_verify(log, flag.repair_from));
}

static int run_dump(struct cli_call *c) {
  uint64_t lsn = 0;
  if (flag.from && !parse_number(flag.from, 1, UINT64_MAX, &lsn))
    return cli_fail("wal", EXIT_CONFIG, "--from: '%.100s' is not an LSN", flag.from);
  char *log = NULL;
  struct key_ring *keys = NULL;
  int rc = find_log(c->word[1], &log);
  if (rc == DW_OK) rc = cli_open_keys(c->word[1], &keys);
  if (rc == DW_OK) rc = dump(c->word[1], log, lsn, flag.values, flag.who);
  key_ring_close(keys);
  return finish(c, log, rc);
}

static int run_repair(struct cli_call *c) {
  if (!flag.from) return cli_fail("wal", EXIT_CONFIG, "repair: --from HOST:PORT is needed");
  char *log = NULL;
  const int rc = find_log(c->word[1], &log);
  return finish(c, log, rc ? rc : cli_wal_repair(c->word[1], log, flag.from));
}

/* clang-format off */
static const struct cli_family family = {.summary = "inspect or repair a data directory's log", .shares_options = true};
cli_table cli_wal = {
  {"wal", "verify", "DIR", 2, 2, run_verify, CLI_DIALS, "check a data directory's log for damage",
   "Checks the write-ahead log of a data directory for damage. The directory may be in use and is not modified. The "
   "exit code is 0 if the log is intact.",
   FLAGS(OPTION("--repair-from", "HOST:PORT,...", flag.repair_from,
                "also check whether these nodes (their --listen ports) have the blocks needed to repair any damage")),
   .family = &family},
  {"wal", "dump", "DIR", 2, 2, run_dump, 0, "print the commits in a data directory's log",
   "Prints the write-ahead log of a data directory. The directory may be in use.",
   FLAGS(OPTION("--from", "LSN", flag.from, "start printing at this LSN"),
         SWITCH("--values", flag.values, "print keys and values in full, not just their first 64 bytes"),
         SWITCH("--who", flag.who, "show which user made each write"))},
  {"wal", "repair", "DIR --from HOST:PORT,...", 2, 2, run_repair, CLI_DIALS,
   "repair a damaged log with blocks from other nodes",
   "Replaces damaged blocks in the write-ahead log with copies from nodes that have the same log. The data directory "
   "must not be in use. Running nodes repair their logs automatically: a follower uses its primary, and any node uses "
   "the nodes in --repair-from.\n"
   "With TLS, give the --tls-dir of a node or of a user with the replicate permission, and the same --tls-nodes as the "
   "nodes use.",
   FLAGS(OPTION("--from", "HOST:PORT,...", flag.from, "the nodes to fetch blocks from (their --listen ports)"))},
  {0}};
