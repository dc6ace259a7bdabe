/* `dabbawal diff A B`. A divides each database into ranges, and both sides hash each range. A range that differs is
 * divided once more, and the keys of the parts that still differ are listed with their hashes. So no key is read more
 * than three times, and no value is transferred. */
#include <errno.h>
#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/store/store.h"
#include "replication/cli/cli.h"
#include "replication/cli/export/diff_source.h"
#include "replication/cli/load/load_progress.h"
#include "replication/cli/redis/redis_diff.h"
#include "replication/cli/redis/redis_server.h"
#include "replication/cli/wal/wal.h"
#include "replication/util/values.h"
#include "wal/base/status.h"
#include "wal/format.h"

#define SMALL_RANGE_KEYS 128u
#define DEFAULT_TIMEOUT_MS 600000u

enum { DIFF_EQUAL, DIFF_DIFFERENT, DIFF_FAILED }; /* the exit codes of diff(1) */
enum { A, B };

typedef unsigned long long ull;

struct diff {
  struct diff_source side[2];
  unsigned db;
  uint64_t equal, different, only[2], expired;
  struct load_progress progress;
};

static int set_key(struct buf *key, struct slice to) {
  key->len = 0;
  return to.n ? buf_append(key, to.data, to.n) : DW_OK;
}

/* ---- single keys ----------------------------------------------------------------------------------- */

/* Lists the keys of one side in a range, a page at a time. */
struct listing {
  struct diff_source *source;
  struct digest_request request;
  struct buf from;
  uint64_t index;
};

static bool at_end(const struct listing *l) {
  return l->index == l->source->keys;
}

static struct slice field(const struct listing *l, unsigned which) {
  return diff_source_field(l->source, l->index, which);
}

static int advance(struct listing *l) {
  if (++l->index < l->source->keys || !l->source->next.n) return DW_OK;
  const int rc = set_key(&l->from, l->source->next);
  l->request.from = buf_slice(&l->from);
  l->index = 0;
  return rc ? rc : diff_source_digest(l->source, &l->request);
}

static int check_output(void) {
  return ferror(stdout) ? dw_fail_errno(errno, "cannot write to standard output") : DW_OK;
}

static void show_progress(struct diff *d) {
  load_progress_count(&d->progress, d->equal + d->different + d->only[A] + d->only[B], "keys compared");
}

static int report_key(void *arg, unsigned db, struct slice key, enum key_outcome outcome) {
  struct diff *d = arg;
  const struct {
    uint64_t *count;
    const char *name;
  } kinds[] = {[KEY_EQUAL] = {&d->equal, NULL},
               [KEY_TYPE_DIFFERS] = {&d->different, "type"},
               [KEY_VALUE_DIFFERS] = {&d->different, "value"},
               [KEY_EXPIRY_DIFFERS] = {&d->different, "expiry"},
               [KEY_ONLY_IN_A] = {&d->only[A], "only in A"},
               [KEY_ONLY_IN_B] = {&d->only[B], "only in B"},
               [KEY_EXPIRED] = {&d->expired, NULL}};
  ++*kinds[outcome].count;
  show_progress(d);
  if (!kinds[outcome].name) return DW_OK;
  load_progress_clear(&d->progress);
  printf("%-9s ", kinds[outcome].name);
  cli_print_database(database_ns(db));
  cli_print_bytes(key.data, key.n, true);
  putchar('\n');
  return check_output();
}

static enum key_outcome compare_key(const struct listing l[2]) {
  if (!slice_equal(field(&l[A], DIGEST_KEY_TYPE), field(&l[B], DIGEST_KEY_TYPE))) return KEY_TYPE_DIFFERS;
  if (!slice_equal(field(&l[A], DIGEST_KEY_HASH), field(&l[B], DIGEST_KEY_HASH))) return KEY_VALUE_DIFFERS;
  return slice_equal(field(&l[A], DIGEST_KEY_EXPIRY), field(&l[B], DIGEST_KEY_EXPIRY)) ? KEY_EQUAL : KEY_EXPIRY_DIFFERS;
}

/* The sides are read at different times, and their clocks may differ. So a key is not missing from the other side if it
 * would have expired there. */
static int pass_unmatched_key(struct diff *d, struct listing l[2], int side) {
  const bool expired = deadline_passed(diff_source_expiry(l[side].source, l[side].index), d->side[!side].now_ms);
  const enum key_outcome only = side == A ? KEY_ONLY_IN_A : KEY_ONLY_IN_B;
  const int rc = report_key(d, d->db, field(&l[side], DIGEST_KEY), expired ? KEY_EXPIRED : only);
  return rc ? rc : advance(&l[side]);
}

static int compare_next(struct diff *d, struct listing l[2]) {
  int order = at_end(&l[A]) - at_end(&l[B]);
  if (!order) {
    const struct slice a = field(&l[A], DIGEST_KEY), b = field(&l[B], DIGEST_KEY);
    order = key_cmp(a.data, a.n, b.data, b.n);
  }
  if (order) return pass_unmatched_key(d, l, order < 0 ? A : B);
  int rc = report_key(d, d->db, field(&l[A], DIGEST_KEY), compare_key(l));
  if (rc == DW_OK) rc = advance(&l[A]);
  return rc ? rc : advance(&l[B]);
}

static int compare_keys(struct diff *d, struct slice from, struct slice to) {
  const struct digest_request request = {d->db, from, to, DIGEST_MAX_KEYS, true, NULL};
  struct listing l[2] = {{.source = &d->side[A], .request = request}, {.source = &d->side[B], .request = request}};
  int rc = diff_source_digest(&d->side[A], &request);
  if (rc == DW_OK) rc = diff_source_digest(&d->side[B], &request);
  while (rc == DW_OK && !(at_end(&l[A]) && at_end(&l[B]))) rc = compare_next(d, l);
  buf_free(&l[A].from);
  buf_free(&l[B].from);
  return rc;
}

/* ---- ranges ---------------------------------------------------------------------------------------- */

/* Hashes the range on side B, which may take several digests. Stops as soon as B has more keys there than A. */
static int hash_side_b(struct diff *d, struct digest_request request, uint64_t *keys, struct hash128 *hash) {
  struct diff_source *b = &d->side[B];
  struct buf from = {0};
  int rc;
  while ((rc = diff_source_digest(b, &request)) == DW_OK) {
    *keys += b->keys;
    for (size_t i = 0; i < sizeof hash->b; i++) hash->b[i] ^= b->hash.b[i];
    if (!b->next.n || *keys > d->side[A].keys || (rc = set_key(&from, b->next))) break;
    request.from = buf_slice(&from);
  }
  buf_free(&from);
  return rc;
}

typedef int (*compare_fn)(struct diff *, struct slice from, struct slice to);

/* Compares the range in parts of at most part_keys keys of A, and passes each part that differs to `refine`. */
static int compare_parts(struct diff *d, struct slice from, struct slice to, uint64_t part_keys, compare_fn refine) {
  const struct diff_source *a = &d->side[A];
  struct buf start = {0}, end = {0};
  int rc = set_key(&start, from);
  for (bool more = true; rc == DW_OK && more;) {
    struct digest_request request = {d->db, buf_slice(&start), to, part_keys, false, NULL};
    struct hash128 b_hash = {{0}};
    uint64_t b_keys = 0;
    if ((rc = diff_source_digest(&d->side[A], &request))) break;
    more = a->next.n > 0;
    if ((rc = set_key(&end, more ? a->next : to))) break;
    request.to = buf_slice(&end);
    if ((rc = hash_side_b(d, request, &b_keys, &b_hash))) break;
    if (b_keys == a->keys && hash128_eq(&b_hash, &a->hash))
      d->equal += b_keys;
    else
      rc = (b_keys && a->keys > 1 ? refine : compare_keys)(d, request.from, request.to);
    if (rc == DW_OK) rc = set_key(&start, request.to);
    show_progress(d);
  }
  buf_free(&start);
  buf_free(&end);
  return rc;
}

static int compare_small_ranges(struct diff *d, struct slice from, struct slice to) {
  return compare_parts(d, from, to, SMALL_RANGE_KEYS, compare_keys);
}

static int compare_databases(struct diff *d, const char *prefix) {
  const struct slice from = {(const uint8_t *)prefix, strlen(prefix)};
  struct buf to = {0};
  int rc = set_key(&to, from);
  to.len = prefix_end(to.data, to.len);
  for (d->db = 0; rc == DW_OK && d->db < DATABASES; d->db++)
    rc = compare_parts(d, from, buf_slice(&to), DIGEST_MAX_KEYS, compare_small_ranges);
  buf_free(&to);
  return rc;
}

/* ---- the command ----------------------------------------------------------------------------------- */

static int summarize(const struct diff *d) {
  const bool equal = !d->different && !d->only[A] && !d->only[B];
  fprintf(stderr, "keys: %llu equal, %llu different, %llu only in A, %llu only in B\n", (ull)d->equal,
          (ull)d->different, (ull)d->only[A], (ull)d->only[B]);
  if (d->expired)
    fprintf(stderr, "%llu more keys have expired on only one side. If this persists, compare the clocks.\n",
            (ull)d->expired);
  if (!equal && (d->side[A].changed || d->side[B].changed))
    fputs("The data was written to during the comparison, so some of these differences may be temporary.\n", stderr);
  for (int i = A; i <= B; i++) {
    const struct diff_source *s = &d->side[i];
    if (s->part.name[0])
      fprintf(stderr, "%c is only shard %s, with %u of the %u slots.\n", 'A' + i, s->part.name, s->part.slot_count,
              SLOT_COUNT);
    if (s->owners)
      fprintf(stderr, "%c has %zu shards, which have no common point in time.\n", 'A' + i, s->owners->count);
  }
  return equal ? DIFF_EQUAL : DIFF_DIFFERENT;
}

static struct {
  const char *prefix, *timeout;
  bool strong, one_shard;
} flag;

static bool are_same_shards(const struct deployment *a, const struct deployment *b) {
  return a && b && hash128_eq(&a->shards[0].entry.history.cluster_id, &b->shards[0].entry.history.cluster_id);
}

static int compare_nodes(struct diff *d, const char *const sides[2], struct diff_options options) {
  int rc = diff_source_open(&d->side[A], sides[A], options);
  if (rc == DW_OK) rc = diff_source_open(&d->side[B], sides[B], options);
  if (rc == DW_OK && are_same_shards(d->side[A].owners, d->side[B].owners))
    rc = dw_fail(DW_INVALID, "A and B stand for the same shards; to compare these two nodes, use --one-shard");
  return rc ? rc : compare_databases(d, flag.prefix);
}

static int run(struct cli_call *c) {
  uint64_t timeout_ms = DEFAULT_TIMEOUT_MS;
  if (flag.timeout && (!parse_duration_ms(flag.timeout, &timeout_ms) || !timeout_ms || timeout_ms > INT32_MAX))
    return cli_fail("diff", DIFF_FAILED, "--timeout: '%.200s' is not a valid time limit, such as 30s or 10m",
                    flag.timeout);
  cli_doubt("diff", "--timeout", flag.timeout, DEFAULT_TIMEOUT_MS);
  const struct diff_options options = {flag.strong, flag.one_shard, (unsigned)timeout_ms};
  struct diff d = {0};
  load_progress_init(&d.progress);
  int rc = redis_diff_applies(c->word[A]) || redis_diff_applies(c->word[B])
               ? redis_diff(c->word, flag.prefix, options, d.side, report_key, &d)
               : compare_nodes(&d, c->word, options);
  fflush(stdout);
  if (rc == DW_OK) rc = check_output();
  load_progress_clear(&d.progress);
  const int code = rc ? cli_fail("diff", DIFF_FAILED, "%s", dw_last_error()) : summarize(&d);
  clearerr(stdout); /* the failure has been reported */
  diff_source_close(&d.side[A]);
  diff_source_close(&d.side[B]);
  return code;
}

/* clang-format off */
cli_table cli_diff = {
  {"diff", NULL, "A B", 2, 2, run, CLI_DIALS, "list the keys that differ between two nodes",
   "Compares the keys of A and B by hashes of key ranges, and lists those that differ in type, value or expiry time. "
   "No values are transferred. A and B are --resp ports of nodes, in one cluster or in two, or data directories. A key "
   "that changes during the comparison may be listed.\n"
   "A or B can also be a Redis or Valkey server, as redis://HOST:PORT. Both sides must then be running, and send all "
   "their values.\n"
   "A node of a shard stands for all shards of its deployment. Each key is compared once, also while slots move.\n"
   "The exit code is 0 if the data is equal, 1 if it differs, and 2 after an error. See docs/guides/export-import.md.",
   FLAGS(OPTION_OR("--prefix", "PREFIX", flag.prefix, "", "only compare the keys that begin with this"),
         SWITCH("--strong", flag.strong, "make a follower catch up with its primary before it answers"),
         SWITCH("--one-shard", flag.one_shard, "let a node of a shard stand only for the keys that it serves"),
         OPTION("--timeout", "TIME", flag.timeout, "give up if a node sends no reply for this long [10m]"),
         REDIS_FLAGS)},
  {0}};
