/* `dabbawal audit verify`: checks the hash chain of one audit file, or checks a data directory's audit files against
 * the audit log checkpoints ("anchors") that the nodes store. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "engine/lifecycle/identity.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/request.h"
#include "replication/server/audit/audit_anchors.h"
#include "replication/server/audit/audit_read.h"
#include "replication/server/audit/audit_verify.h"
#include "replication/server/config/config.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

#define TIMEOUT_MS 10000u
#define PAGES_MAX 2000u /* per node; enough for two centuries of hourly checkpoints */

typedef unsigned long long ull;

struct gathered {
  struct node_file node;
  struct buf anchors;        /* array of struct anchor */
  uint64_t foreign;          /* checkpoints of another directory with the same node id */
  unsigned answered, silent; /* counts of other nodes */
  size_t from_others;        /* checkpoints received from other nodes */
};

/* ---- anchors -------------------------------------------------------------------------------------------- */

static int take_row(struct gathered *g, const uint8_t row[ANCHOR_ROW_BYTES]) {
  struct anchor a;
  uint32_t hour;
  if (!anchor_row_decode(row, &a, &hour) || a.node_id != g->node.node_id)
    return dw_fail(DW_UNSUPPORTED, "cannot read an audit log checkpoint: it was written by a newer release");
  if (a.directory == get_u64(g->node.incarnation.b)) return buf_append(&g->anchors, &a, sizeof a);
  g->foreign++;
  return DW_OK;
}

static int ask_own_store(struct gathered *g, const char *dir) {
  uint8_t cursor[ANCHOR_CURSOR_BYTES] = {0};
  struct buf rows = {0};
  dw_engine *e = NULL;
  int rc = cli_open_read_only(dir, &e);
  for (bool more = true; rc == DW_OK && more;) rc = anchor_rows(e, g->node.node_id, cursor, &rows, &more);
  for (size_t at = 0; rc == DW_OK && at < rows.len; at += ANCHOR_ROW_BYTES) rc = take_row(g, rows.data + at);
  const struct dw_message why = dw_error_keep();
  if (e) (void)dw_close(e);
  buf_free(&rows);
  return dw_fail_again(rc, &why);
}

/* Parses one DW.ANCHORS reply. Its first line is the next cursor, which is copied to `cursor`. */
static int take_page(struct gathered *g, const struct buf *text, char cursor[2 * ANCHOR_CURSOR_BYTES + 1]) {
  uint8_t row[ANCHOR_ROW_BYTES];
  const char *at = (const char *)text->data, *feed = text->len ? memchr(at, '\n', text->len) : NULL;
  bool good = feed && (feed == at || audit_unhex(at, (size_t)(feed - at), row, ANCHOR_CURSOR_BYTES));
  int rc = DW_OK;
  if (good) snprintf(cursor, 2 * ANCHOR_CURSOR_BYTES + 1, "%.*s", (int)(feed - at), at);
  for (size_t i = good ? (size_t)(feed - at) + 1 : 0; good && rc == DW_OK && i < text->len; i += 2 * sizeof row + 1) {
    good = text->len - i > 2 * sizeof row && audit_unhex(at + i, 2 * sizeof row, row, sizeof row);
    if (good) rc = take_row(g, row);
  }
  return good ? rc : dw_fail(DW_CORRUPT, "the reply to DW.ANCHORS is malformed");
}

static void ask_node(struct gathered *g, const char *address) {
  char cursor[2 * ANCHOR_CURSOR_BYTES + 1] = "", words[80];
  const size_t before = g->anchors.len;
  unsigned pages = 0;
  int rc;
  do {
    struct buf text = {0};
    snprintf(words, sizeof words, "DW.ANCHORS %llu%s%s", (ull)g->node.node_id, cursor[0] ? " " : "", cursor);
    rc = cli_request(address, TIMEOUT_MS, words, &text);
    if (rc == DW_OK) rc = take_page(g, &text, cursor);
    if (rc == DW_OK && ++pages > PAGES_MAX)
      rc = dw_fail(DW_CORRUPT,
                   "the node sent too many pages of audit log checkpoints without reaching the end of its list");
    buf_free(&text);
  } while (rc == DW_OK && cursor[0]);
  if (rc) cli_wrong("audit", "could not check the audit log against node %s: %s", address, dw_last_error());
  ++*(rc ? &g->silent : &g->answered);
  g->from_others += (g->anchors.len - before) / sizeof(struct anchor);
}

static bool ask_named(struct gathered *g, const char *list) {
  for (size_t n; *list; list += n + (list[n] == ',')) {
    char *text = strndup(list, n = strcspn(list, ",")), *address = text ? cli_node(text) : NULL;
    if (address) ask_node(g, address);
    free(text);
    free(address);
    if (!address) return cli_wrong("audit", "--with: %s", dw_last_error());
  }
  return true;
}

/* Queries all members that the directory's daemon knows. Does nothing if the daemon is not running. */
static void ask_members(struct gathered *g, const char *dir) {
  char *local = cli_node(dir);
  cJSON *status = NULL;
  const cJSON *one;
  if (local) (void)cli_request_json(local, TIMEOUT_MS, "DW.STATUS", &status);
  cJSON_ArrayForEach(one, field_list(status, "members")) {
    const char *at = field_text(one, "client_address");
    if (*at && !field_is(one, "node_id", field_text(status, "node_id"))) ask_node(g, at);
  }
  cJSON_Delete(status);
  free(local);
}

/* ---- verifying ------------------------------------------------------------------------------------------ */

static void print_finding(void *arg, const char *sentence) {
  cli_wrong("audit", "%s: %s", (const char *)arg, sentence);
}

static void print_success(const struct audit_check *c, const struct gathered *g) {
  char sha[AUDIT_SHA_HEX];
  audit_hex(c->sha, sizeof c->sha, sha);
  printf("sound: %llu lines in %llu files, %llu torn by crashes, last sha256 %s\n", (ull)c->lines, (ull)c->files,
         (ull)c->torn, sha);
  if (c->first_file > 1)
    printf(
        "the audit log starts at file %llu; %llu audit log checkpoints refer to earlier files and were not checked\n",
        (ull)c->first_file, (ull)c->too_old);
  if (g->foreign)
    printf("the cluster also has audit log checkpoints of another data directory that used this node id\n");
  if (!c->agreed)
    printf(
        "NOT ANCHORED: the audit log was not compared with any audit log checkpoint (a hash that the cluster stores), "
        "so a truncated log would go unnoticed. The cluster stores these hashes only if it has user accounts\n");
  else
    printf("%llu audit log checkpoints (stored hashes) match, from the local store and %u other nodes; the last %llu "
           "lines have no checkpoint yet\n",
           (ull)c->agreed, g->from_others ? g->answered : 0, (ull)c->unanchored);
  if (c->agreed && !g->answered && !g->silent)
    printf("no other node was queried; use --with HOST:PORT,... to check against other nodes\n");
}

static int verify_dir(const char *dir, const char *with, uint64_t from) {
  struct gathered g = {0};
  if (node_file_load(env_posix(), dir, &g.node) != DW_OK)
    return cli_fail("audit", EXIT_CONFIG, "%s is not a data directory: %s", dir, dw_last_error());
  if (with && !ask_named(&g, with)) return buf_free(&g.anchors), EXIT_CONFIG;
  if (!with) ask_members(&g, dir);
  if (ask_own_store(&g, dir) != DW_OK) {
    cli_wrong("audit", "could not read the audit log checkpoints (stored hashes) from this node's own data: %s",
              dw_last_error());
    g.silent += !g.answered;
  }
  struct audit_check c = {.anchors = (struct anchor *)g.anchors.data,
                          .anchor_count = g.anchors.len / sizeof(struct anchor),
                          .from = from,
                          .found = print_finding,
                          .arg = (void *)dir};
  const int rc = audit_check_dir(dir, &c);
  if (rc == DW_OK && !c.findings) print_success(&c, &g);
  buf_free(&g.anchors);
  if (rc) return cli_fail("audit", EXIT_RUNTIME, "%s", dw_last_error());
  return c.findings ? EXIT_BAD_DATA : g.silent ? EXIT_RUNTIME : EXIT_OK;
}

static int verify_file(const char *path) {
  struct audit_chain s;
  char hex[33];
  const int rc = audit_verify(path, &s);
  if (rc) return cli_fail("audit", rc == DW_CORRUPT ? EXIT_BAD_DATA : EXIT_RUNTIME, "%s", dw_last_error());
  hash128_hex(&s.hash, hex);
  printf("sound: %llu lines, %llu torn by crashes, last hash %s\n", (ull)s.seq, (ull)s.torn, hex);
  return EXIT_OK;
}

static struct { const char *with, *from; } flag;

static int verify(struct cli_call *c) {
  uint64_t file = 1;
  struct stat st;
  if (flag.from && !parse_number(flag.from, 1, UINT32_MAX, &file))
    return cli_fail("audit", EXIT_CONFIG, "--from: '%.100s' is not an audit file number", flag.from);
  if (stat(c->word[1], &st) == 0 && S_ISDIR(st.st_mode)) return verify_dir(c->word[1], flag.with, file);
  if (flag.with || flag.from)
    return cli_fail("audit", EXIT_CONFIG,
                    "--with and --from can be used only when verifying a data directory, not a single file");
  return verify_file(c->word[1]);
}

/* clang-format off */
static const struct cli_family family = {.shares_options = true};
cli_table cli_audit = {
  {"audit", "verify", "DIR\nFILE", 2, 2, verify, CLI_DIALS, "check the audit log for tampering",
   "With DIR, checks the audit log of a data directory against its checkpoints, which are hashes of the log that other "
   "nodes store. With FILE, checks only the hash chain of that one file. See docs/operations/security/audit.md.",
   FLAGS(OPTION("--with", "HOST:PORT,...", flag.with, "the --resp ports of the other nodes that store hashes of this "
                "audit log; by default, all nodes known to the daemon running in DIR"),
         OPTION("--from", "N", flag.from, "start the check at the audit file with this number")), .family = &family},
  {0}};
