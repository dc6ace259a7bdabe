/* LCS: the longest common subsequence of two strings.
 *
 * Let L(i, j) be its length for the first i bytes of `a` and the first j bytes of `b`. The table stores one bit for
 * each pair, which is 0 if L(i, j) > L(i, j - 1). One addition computes 64 of these bits from the previous row
 * (Crochemore and others, "A fast and practical bit-vector algorithm for the longest common subsequence problem",
 * 2001). The largest table that the limits allow takes about 20 ms. */
#include <stdlib.h>

#include "engine/core/engine.h"
#include "replication/server/resp/collection_commands/collection_context.h"
#include "wal/base/status.h"

#define STRING_BYTES_MAX ((size_t)256 << 10)
#define PRODUCT_MAX ((size_t)1 << 27) /* of the two lengths; Redis's default limit is about the same */
#define MATCH_REPLY_BYTES 48u

struct lcs_options {
  bool length, indexes, with_match_length;
  long long min_match_length;
};

/* Returns NULL, or the error to send. */
static const char *parse_options(const struct cmd *cmd, struct lcs_options *o) {
  for (size_t i = 3; i < cmd->argc; i++) {
    if (cmd_is(cmd, i, "LEN"))
      o->length = true;
    else if (cmd_is(cmd, i, "IDX"))
      o->indexes = true;
    else if (cmd_is(cmd, i, "WITHMATCHLEN"))
      o->with_match_length = true;
    else if (!cmd_is(cmd, i, "MINMATCHLEN") || ++i == cmd->argc)
      return SYNTAX_ERROR;
    else if (!cmd_int(cmd, i, &o->min_match_length))
      return NOT_AN_INTEGER;
  }
  return o->length && o->indexes ? "ERR If you want both the length and indexes, please just use IDX." : NULL;
}

/* ---- the table ------------------------------------------------------------------------------------- */

struct table {
  struct slice a, b;
  size_t words;   /* in one row */
  uint64_t *rows; /* rows 0 to a.n, then for each byte value a row that marks its positions in `b` */
};

static size_t table_words(size_t a_n, size_t b_n) {
  return (a_n + 1 + 256) * (b_n / 64 + 1);
}

static int table_fill(struct table *t) {
  const size_t words = t->words = t->b.n / 64 + 1;
  if (!(t->rows = calloc(table_words(t->a.n, t->b.n), 8))) return dw_fail_nomem(8 * table_words(t->a.n, t->b.n));
  uint64_t *positions = t->rows + (t->a.n + 1) * words;
  for (size_t j = 0; j < t->b.n; j++) positions[t->b.data[j] * words + j / 64] |= 1ull << j % 64;
  memset(t->rows, 0xff, 8 * words);
  for (size_t i = 0; i < t->a.n; i++) {
    const uint64_t *above = t->rows + i * words, *equal = positions + t->a.data[i] * words;
    bool carry = false;
    for (size_t k = 0; k < words; k++) {
      uint64_t sum;
      const bool overflows = __builtin_add_overflow(above[k], above[k] & equal[k], &sum);
      carry = __builtin_add_overflow(sum, (uint64_t)carry, &sum) || overflows;
      t->rows[(i + 1) * words + k] = sum | (above[k] & ~equal[k]);
    }
  }
  return DW_OK;
}

/* True if L(i, j) > L(i, j - 1). */
static bool grows_at(const struct table *t, size_t i, size_t j) {
  return !(t->rows[i * t->words + (j - 1) / 64] >> (j - 1) % 64 & 1);
}

/* A run of equal bytes in the subsequence. It starts at a[i] and b[j]. */
struct match {
  size_t i, j, n;
};

/* Moves to the match before `m`, choosing between equally long subsequences as Redis does. False: there is none. */
static bool previous_match(const struct table *t, struct match *m) {
  while (m->i && m->j && t->a.data[m->i - 1] != t->b.data[m->j - 1]) {
    if (grows_at(t, m->i, m->j))
      m->i--;
    else
      m->j--;
  }
  for (m->n = 0; m->i && m->j && t->a.data[m->i - 1] == t->b.data[m->j - 1]; m->n++) m->i--, m->j--;
  return m->n > 0;
}

/* ---- replies --------------------------------------------------------------------------------------- */

static int reply_subsequence(struct key_command *e, const struct table *t, size_t length) {
  uint8_t *text = malloc(length + 1);
  if (!text) return dw_fail_nomem(length);
  size_t at = length;
  for (struct match m = {t->a.n, t->b.n, 0}; previous_match(t, &m);) memcpy(text + (at -= m.n), t->a.data + m.i, m.n);
  const int rc = key_reply_value(e, DW_OK, text, length);
  free(text);
  return rc;
}

static int reply_span(struct buf *out, size_t start, size_t n) {
  int rc = resp_array(out, 2);
  if (rc == DW_OK) rc = resp_int(out, (long long)start);
  return rc ? rc : resp_int(out, (long long)(start + n - 1));
}

static int reply_matches(struct key_command *e, const struct table *t, const struct lcs_options *o, size_t length) {
  int rc = resp_map(e->reply, e->proto, 2);
  if (rc == DW_OK) rc = resp_bulk_str(e->reply, "matches");
  const size_t start = e->reply->len;
  size_t count = 0;
  for (struct match m = {t->a.n, t->b.n, 0}; rc == DW_OK && previous_match(t, &m);) {
    bool fits; /* the limits keep this reply small, so it is built in any case */
    if ((long long)m.n < o->min_match_length) continue;
    count++;
    rc = key_reply_reserve(e, MATCH_REPLY_BYTES, &fits);
    if (rc == DW_OK) rc = resp_array(e->reply, o->with_match_length ? 3 : 2);
    if (rc == DW_OK) rc = reply_span(e->reply, m.i, m.n);
    if (rc == DW_OK) rc = reply_span(e->reply, m.j, m.n);
    if (rc == DW_OK && o->with_match_length) rc = resp_int(e->reply, (long long)m.n);
  }
  if (rc == DW_OK) rc = key_reply_array_at(e, start, count);
  if (rc == DW_OK) rc = resp_bulk_str(e->reply, "len");
  return rc ? rc : resp_int(e->reply, (long long)length);
}

static int compare(struct key_command *e, struct table *t, const struct lcs_options *o) {
  size_t length = 0;
  int rc = table_fill(t);
  if (rc) return rc;
  for (size_t j = 1; j <= t->b.n; j++) length += grows_at(t, t->a.n, j);
  rc = o->length    ? resp_int(e->reply, (long long)length)
       : o->indexes ? reply_matches(e, t, o, length)
                    : reply_subsequence(e, t, length);
  free(t->rows);
  return rc;
}

static int found_or_empty(int rc) {
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int lcs(struct key_command *e, const struct cmd *cmd) {
  struct lcs_options o = {0};
  struct table t = {0};
  int rc = found_or_empty(key_length(e, cmd->argv[1], cmd->argl[1], &t.a.n));
  if (rc == DW_OK) rc = found_or_empty(key_length(e, cmd->argv[2], cmd->argl[2], &t.b.n));
  if (rc) return rc == DW_WRONG_TYPE ? resp_error(e->reply, "ERR The specified keys must contain string values") : rc;
  const char *error = parse_options(cmd, &o);
  if (error) return resp_error(e->reply, "%s", error);
  if (t.a.n > STRING_BYTES_MAX || t.b.n > STRING_BYTES_MAX || t.a.n * t.b.n > PRODUCT_MAX)
    return resp_error(e->reply,
                      "ERR the strings are too long for LCS: each can have at most %zu bytes, and the product of their "
                      "lengths can be at most %zu",
                      STRING_BYTES_MAX, PRODUCT_MAX);
  /* A large table moves the command from the event loop to a worker. */
  if (e->point) rc = engine_point_charge(e->point, 64 * table_words(t.a.n, t.b.n));
  struct buf first = {0};
  if (rc == DW_OK) rc = found_or_empty(key_get(e, cmd->argv[1], cmd->argl[1], &t.a.data, &t.a.n));
  if (rc == DW_OK && t.a.n) rc = buf_append(&first, t.a.data, t.a.n);
  t.a.data = first.data;
  if (rc == DW_OK) rc = found_or_empty(key_get(e, cmd->argv[2], cmd->argl[2], &t.b.data, &t.b.n));
  if (rc == DW_OK) rc = compare(e, &t, &o);
  buf_free(&first);
  return rc;
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("lcs", -3, CMD_READ, PERM_READ, run_read_command, lcs, TWO_KEYS, "string", "key1 key2 [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]", "Returns the longest common subsequence of two strings, its length, or its positions in both strings.", "Each string can have at most 256 KiB, and the product of their lengths can be at most 2^27."),
};
/* clang-format on */
COMMAND_LIST(lcs_commands, specs);
