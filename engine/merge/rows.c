/* The rows of the settings and the progress (state.h). Pure.
 *
 *   row := kind:u8 prefix name rule rule_cluster origin_cluster origin_id holder number
 *
 * The prefix and the name have a varint length, and the other fields are varints. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/merge/state.h"

#define MAX_ROWS 65536u

struct merge_row merge_row_of(uint8_t kind, struct slice prefix) {
  struct merge_row r = {.kind = kind, .prefix_n = (uint8_t)prefix.n};
  if (prefix.n) memcpy(r.prefix, prefix.data, r.prefix_n);
  return r;
}

static int make_room(struct merge_rows *rows) {
  if (rows->count == MAX_ROWS)
    return dw_fail(DW_INVALID, "the merge progress would exceed %u entries; link fewer prefixes", MAX_ROWS);
  if (rows->count == rows->cap) {
    const size_t cap = rows->cap ? 2 * rows->cap : 8;
    struct merge_row *at = realloc(rows->at, cap * sizeof *at);
    if (!at) return dw_fail_nomem(cap * sizeof *at);
    rows->at = at, rows->cap = cap;
  }
  return DW_OK;
}

int merge_rows_add(struct merge_rows *rows, const struct merge_row *r) {
  const int rc = make_room(rows);
  if (rc == DW_OK) rows->at[rows->count++] = *r;
  return rc;
}

void merge_rows_free(struct merge_rows *rows) {
  free(rows->at);
  *rows = (struct merge_rows){0};
}

int merge_row_encode(const struct merge_row *r, struct buf *out) {
  const uint64_t numbers[] = {r->rule.kind, r->rule.cluster, r->origin.cluster, r->origin.id, r->holder, r->number};
  const size_t name_n = strlen(r->name);
  const int rc = buf_reserve(out, sizeof *r + 8 * VARINT64_BYTES);
  if (rc) return rc;
  uint8_t *p = out->data + out->len;
  *p++ = r->kind;
  p += varint64_put(p, r->prefix_n);
  p = (uint8_t *)memcpy(p, r->prefix, r->prefix_n) + r->prefix_n;
  p += varint64_put(p, name_n);
  p = (uint8_t *)memcpy(p, r->name, name_n) + name_n;
  for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) p += varint64_put(p, numbers[i]);
  out->len = (size_t)(p - out->data);
  return DW_OK;
}

/* Links decode rows many times a second, so this writes only the bytes that the row uses. */
static bool take_row(struct slice *in, struct merge_row *r) {
  struct slice prefix, name;
  uint64_t kind, rule;
  if (!take_varint(in, &kind) || kind > 127 || !take_bytes(in, &prefix) || prefix.n > DW_MAX_PREFIX_BYTES ||
      !take_bytes(in, &name) || name.n >= DW_CLUSTER_NAME_BYTES || !take_varint(in, &rule) || rule > MERGE_ZSET)
    return false;
  r->kind = (uint8_t)kind;
  r->prefix_n = (uint8_t)prefix.n;
  for (size_t i = 0; i < prefix.n; i++) r->prefix[i] = prefix.data[i];
  for (size_t i = 0; i < name.n; i++) r->name[i] = (char)name.data[i];
  r->name[name.n] = '\0';
  r->rule.kind = (enum merge_rule_kind)rule;
  return (!name.n || merge_name_valid(r->name)) && take_varint(in, &r->rule.cluster) &&
         take_varint(in, &r->origin.cluster) && take_varint(in, &r->origin.id) && take_varint(in, &r->holder) &&
         take_varint(in, &r->number);
}

int merge_rows_decode(struct merge_rows *rows, struct slice in) {
  for (rows->count = 0; in.n; rows->count++) {
    const int rc = make_room(rows);
    if (rc) return rc;
    if (!take_row(&in, &rows->at[rows->count])) return dw_fail(DW_CORRUPT, "the merge rules or progress are damaged");
  }
  return DW_OK;
}

struct merge_row *merge_rows_match(const struct merge_rows *rows, uint8_t kind, struct slice key) {
  struct merge_row *best = NULL;
  EACH_ROW(r, rows, kind)
  if ((!best || r->prefix_n > best->prefix_n) && slice_begins(key, row_prefix(r))) best = r;
  return best;
}

bool merge_knew(const struct merge_rows *rows, uint64_t cluster, uint64_t time_ms) {
  EACH_ROW(r, rows, ROW_NAME)
  if (r->holder == cluster) return r->origin.id <= time_ms;
  return false;
}

uint64_t merge_rows_sender(const struct merge_rows *rows) {
  EACH_ROW(r, rows, ROW_NAME)
  if (r->number) return r->holder;
  return 0;
}

void merge_rows_remove_one(struct merge_rows *rows, struct merge_row *r) {
  memmove(r, &rows->at[--rows->count], sizeof *r);
}

bool merge_rows_remove(struct merge_rows *rows, uint8_t kind, uint64_t holder, struct slice prefix) {
  const size_t before = rows->count;
  for (size_t i = before; i-- > 0;) {
    struct merge_row *r = &rows->at[i];
    if (r->kind == kind && (!holder || r->holder == holder) && slice_begins(row_prefix(r), prefix))
      merge_rows_remove_one(rows, r);
  }
  return rows->count != before;
}

bool merge_rows_ready(const struct merge_rows *rows, struct slice prefix) {
  EACH_ROW(r, rows, ROW_LINKED)
  if (r->number && slice_begins(prefix, row_prefix(r))) return true;
  return false;
}

static bool implies(const struct merge_row *a, const struct merge_row *b) {
  return a->kind == b->kind && (a->holder == b->holder || (a->holder == EVERY_CLUSTER && b->number)) &&
         !merge_origin_compare(a->origin, b->origin) && a->number >= b->number && a->rule.cluster == b->rule.cluster &&
         slice_begins(row_prefix(b), row_prefix(a));
}

uint64_t merge_rows_number(const struct merge_rows *rows, uint8_t kind) {
  const struct merge_row *r = merge_rows_match(rows, kind, (struct slice){0});
  return r ? r->number : 0;
}

int merge_rows_raise(struct merge_rows *rows, const struct merge_row *row, bool *changed) {
  size_t kept = 0;
  for (size_t i = 0; i < rows->count; i++)
    if (implies(&rows->at[i], row)) return DW_OK;
  for (size_t i = 0; i < rows->count; i++)
    if (!implies(row, &rows->at[i]) && kept++ != i) rows->at[kept - 1] = rows->at[i];
  rows->count = kept;
  *changed = true;
  return merge_rows_add(rows, row);
}

int merge_rows_raise_all(struct merge_rows *rows, const struct merge_rows *added, bool *changed) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < added->count; i++) rc = merge_rows_raise(rows, &added->at[i], changed);
  return rc;
}

dw_lsn merge_rows_seen(const struct merge_rows *rows, uint64_t holder, struct slice key, struct merge_origin origin) {
  dw_lsn lsn = 0;
  EACH_ROW(r, rows, ROW_SEEN)
  if ((r->holder == holder || r->holder == EVERY_CLUSTER) && !merge_origin_compare(r->origin, origin) &&
      slice_begins(key, row_prefix(r)))
    lsn = greatest(lsn, r->number);
  return lsn;
}

dw_lsn merge_rows_seen_anywhere(const struct merge_rows *rows, uint64_t holder, struct merge_origin origin) {
  dw_lsn lsn = 0;
  EACH_ROW(r, rows, ROW_SEEN)
  if ((r->holder == holder || r->holder == EVERY_CLUSTER) && !merge_origin_compare(r->origin, origin))
    lsn = greatest(lsn, r->number);
  return lsn;
}

/* ---- text ------------------------------------------------------------------------------------------ */

static const char *const rule_names[] = {"lww",  "prefer:", "home:",   "counter", "set",
                                         "hash", "bounded", "script:", "zset"};

bool merge_name_valid(const char *name) {
  const size_t n = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.");
  return n && n < DW_CLUSTER_NAME_BYTES && !name[n];
}

int merge_rule_parse(const char *text, struct merge_row *r) {
  for (unsigned kind = 0; kind <= MERGE_ZSET; kind++) {
    const size_t n = strlen(rule_names[kind]);
    const bool names_cluster = rule_names[kind][n - 1] == ':';
    if (strncmp(text, rule_names[kind], n) != 0 || (names_cluster ? !merge_name_valid(text + n) : text[n] != 0))
      continue;
    snprintf(r->name, sizeof r->name, "%s", text + n);
    r->rule = (struct merge_rule){kind, names_cluster ? merge_cluster_id(r->name, strlen(r->name)) : 0};
    return DW_OK;
  }
  return dw_fail(DW_INVALID,
                 "unknown merge rule: use lww, prefer:CLUSTER, home:CLUSTER, counter, set, hash, zset, bounded "
                 "or script:CLUSTER");
}

struct merge_text merge_rule_text(const struct merge_row *r) {
  struct merge_text t;
  snprintf(t.text, sizeof t.text, "%s%s", rule_names[r ? r->rule.kind : MERGE_LWW], r ? r->name : "");
  return t;
}

struct merge_text merge_printable(struct slice s) {
  struct merge_text t = {{0}};
  for (size_t i = 0; i < s.n && i < sizeof t.text - 1; i++)
    t.text[i] = (char)(s.data[i] >= ' ' && s.data[i] <= '~' ? s.data[i] : '?');
  return t;
}

/* ---- keys ------------------------------------------------------------------------------------------ */

bool merge_key_parse(struct slice s, struct merge_key *k) {
  if (s.n < 4 || s.data[0] >= DATABASES) return false;
  const size_t size = get_big_endian(s.data + s.n - 2, 2), field_n = size ? size - 1 : 0;
  if (field_n + 4 > s.n) return false;
  const size_t key_n = s.n - 3 - field_n;
  *k = (struct merge_key){s.data[0], {s.data + 1, key_n}, {s.data + 1 + key_n, field_n}, size != 0};
  return true;
}

bool merge_prefixes_match(struct merge_prefixes p, struct slice key) {
  for (size_t i = 0; i < p.count; i++)
    if (slice_begins(key, slice_of_bytes(p.at[i]))) return true;
  return false;
}
