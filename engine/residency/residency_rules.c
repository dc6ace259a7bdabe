/* See residency_rules.h. */
#include "engine/residency/residency_rules.h"

#include <stdio.h>

#include "engine/store/store.h"
#include "wal/base/status.h"

#define HEAD_BYTES 4u

/* ---- names and regions ------------------------------------------------------------------------------- */

struct residency_name residency_name(dw_bytes name) {
  struct residency_name t = {""};
  for (size_t i = 0, n = 0; i < name.size && i + 1 < DW_RESIDENCY_NAME_BYTES; i++) {
    const uint8_t byte = ((const uint8_t *)name.data)[i];
    const bool printable = byte >= ' ' && byte <= '~' && byte != '\\';
    n += (size_t)snprintf(t.text + n, sizeof t.text - n, printable ? "%c" : "\\x%02x", byte);
  }
  return t;
}

struct residency_title residency_title(dw_residency_kind kind, dw_bytes name) {
  struct residency_title t = {"the whole cluster"};
  if (kind == DW_RESIDENCY_ARCHIVE)
    snprintf(t.text, sizeof t.text, "the archive %.100s", residency_name(name).text);
  else if (name.size)
    snprintf(t.text, sizeof t.text, "the prefix '%.48s'", residency_name(name).text);
  return t;
}

static bool begins_with(dw_bytes text, dw_bytes start) {
  return start.size <= text.size && (!start.size || memcmp(text.data, start.data, start.size) == 0);
}

static bool same(dw_bytes a, dw_bytes b) {
  return a.size == b.size && begins_with(a, b);
}

static dw_bytes take(dw_bytes *from, size_t n) {
  const dw_bytes taken = {from->data, n};
  *from = (dw_bytes){(const uint8_t *)from->data + n, from->size - n};
  return taken;
}

/* The list must not be empty. */
static dw_bytes take_region(dw_bytes *list) {
  const char *comma = memchr(list->data, ',', list->size);
  const dw_bytes region = take(list, comma ? (size_t)(comma - (const char *)list->data) : list->size);
  if (comma) (void)take(list, 1);
  return region;
}

static bool has_region(dw_bytes list, dw_bytes region) {
  while (list.size)
    if (same(take_region(&list), region)) return true;
  return false;
}

static bool all_permitted(dw_bytes regions, dw_bytes permitted) {
  const bool known = regions.size != 0;
  while (regions.size)
    if (!has_region(permitted, take_region(&regions))) return false;
  return known;
}

int residency_regions_check(dw_bytes regions) {
  const char *text = regions.data;
  bool valid = regions.size && regions.size < DW_RESIDENCY_REGIONS_BYTES && text[regions.size - 1] != ',';
  for (size_t i = 0; valid && i < regions.size; i++)
    valid = text[i] > ' ' && text[i] <= '~' && text[i] != '"' && text[i] != '\\';
  while (valid && regions.size) {
    const size_t n = take_region(&regions).size;
    valid = n && n < DW_REGION_BYTES;
  }
  if (valid) return DW_OK;
  return dw_fail(DW_INVALID,
                 "expected REGION[,REGION...] in at most %d bytes. A region has 1 to %d ASCII characters, without "
                 "spaces, commas, quotes or backslashes",
                 DW_RESIDENCY_REGIONS_BYTES - 1, DW_REGION_BYTES - 1);
}

/* ---- the record -------------------------------------------------------------------------------------- */

int residency_entry_check(const struct residency_entry *e) {
  if ((unsigned)e->kind > DW_RESIDENCY_ARCHIVE) return dw_fail(DW_INVALID, "the kind of residency entry is not valid");
  if (e->kind == DW_RESIDENCY_RULE && e->name.size > DW_MAX_PREFIX_BYTES)
    return dw_fail(DW_INVALID, "the prefix of a residency rule can have at most %u bytes", DW_MAX_PREFIX_BYTES);
  if (e->kind == DW_RESIDENCY_ARCHIVE && (!e->name.size || e->name.size >= DW_RESIDENCY_NAME_BYTES))
    return dw_fail(DW_INVALID, "an archive's URL must have 1 to %d bytes", DW_RESIDENCY_NAME_BYTES - 1);
  return residency_regions_check(e->regions);
}

bool residency_next(dw_bytes *record, struct residency_entry *e) {
  const uint8_t *head = record->data;
  if (record->size < HEAD_BYTES || record->size - HEAD_BYTES < (size_t)get_u16(head + 1) + head[3]) return false;
  (void)take(record, HEAD_BYTES);
  e->kind = (dw_residency_kind)head[0];
  e->name = take(record, get_u16(head + 1));
  e->regions = take(record, head[3]);
  return true;
}

static int compare(const struct residency_entry *a, const struct residency_entry *b) {
  if (a->kind != b->kind) return a->kind < b->kind ? -1 : 1;
  return same(a->name, b->name) ? 0 : key_cmp(a->name.data, a->name.size, b->name.data, b->name.size);
}

int residency_record_check(dw_bytes record) {
  struct residency_entry e, before = {0};
  bool valid = true;
  for (size_t n = 0; valid && residency_next(&record, &e); n++, before = e)
    valid = n < DW_MAX_RESIDENCY_ENTRIES && residency_entry_check(&e) == DW_OK && (!n || compare(&before, &e) < 0);
  return valid && !record.size ? DW_OK : dw_fail(DW_CORRUPT, "the record of the residency rules is damaged");
}

int residency_entry_append(struct buf *out, const struct residency_entry *e) {
  uint8_t head[HEAD_BYTES] = {(uint8_t)e->kind, 0, 0, (uint8_t)e->regions.size};
  put_u16(head + 1, (uint16_t)e->name.size);
  int rc = buf_append(out, head, sizeof head);
  if (rc == DW_OK && e->name.size) rc = buf_append(out, e->name.data, e->name.size);
  return rc ? rc : buf_append(out, e->regions.data, e->regions.size);
}

int residency_record_change(dw_bytes record, const struct residency_entry *change, bool remove, struct buf *out) {
  struct residency_entry e;
  bool placed = remove, existed = false;
  size_t others = 0;
  int rc = DW_OK;
  while (rc == DW_OK && residency_next(&record, &e)) {
    const int order = compare(&e, change);
    if (order >= 0 && !placed) rc = residency_entry_append(out, change);
    if (rc == DW_OK && order) rc = residency_entry_append(out, &e);
    placed |= order >= 0;
    existed |= !order;
    others += order != 0;
  }
  if (rc) return rc;
  if (remove && !existed)
    return dw_fail(DW_NOT_FOUND, "there is no residency entry for %s",
                   residency_title(change->kind, change->name).text);
  if (others == DW_MAX_RESIDENCY_ENTRIES)
    return dw_fail(DW_INVALID, "the cluster already has %d residency rules and archives, which is the limit",
                   DW_MAX_RESIDENCY_ENTRIES);
  return placed ? DW_OK : residency_entry_append(out, change);
}

dw_bytes residency_archive_name(dw_bytes url) {
  while (url.size && ((const char *)url.data)[url.size - 1] == '/') url.size--;
  return url;
}

dw_bytes residency_archive_regions(dw_bytes record, dw_bytes url) {
  struct residency_entry e;
  while (residency_next(&record, &e))
    if (e.kind == DW_RESIDENCY_ARCHIVE && same(e.name, residency_archive_name(url))) return e.regions;
  return residency_text("");
}

/* ---- decisions --------------------------------------------------------------------------------------- */

static bool applies(const struct residency_entry *e, dw_bytes keys, bool one_key) {
  return e->kind == DW_RESIDENCY_RULE && (begins_with(keys, e->name) || (!one_key && begins_with(e->name, keys)));
}

int residency_decide(dw_bytes record, const struct recipient *to) {
  struct residency_entry e;
  while (residency_next(&record, &e)) {
    if (!applies(&e, to->keys, to->one_key) || all_permitted(to->regions, e.regions)) continue;
    return dw_fail(DW_RESIDENCY, "the residency rule for %s permits only %.*s, but %s %s%.*s",
                   residency_title(e.kind, e.name).text, (int)e.regions.size, (const char *)e.regions.data, to->who,
                   to->regions.size ? "is in " : "has no confirmed region", (int)to->regions.size,
                   to->regions.size ? (const char *)to->regions.data : "");
  }
  return DW_OK;
}

/* Returns true if one rule keeps all keys with the prefix within the regions. */
static bool keeps_within(dw_bytes record, dw_bytes prefix, dw_bytes regions) {
  struct residency_entry e;
  while (residency_next(&record, &e))
    if (applies(&e, prefix, true) && all_permitted(e.regions, regions)) return true;
  return false;
}

int residency_decide_forwarding(dw_bytes ours, dw_bytes theirs, const char *cluster, dw_bytes prefix) {
  struct residency_entry e;
  while (residency_next(&ours, &e)) {
    if (!applies(&e, prefix, false) || keeps_within(theirs, prefix.size > e.name.size ? prefix : e.name, e.regions))
      continue;
    return dw_fail(DW_RESIDENCY,
                   "the residency rule for %s permits only %.*s, but %s has no rule that is as strict, so it could "
                   "pass the keys on. Set the same rule there with 'dabbawal residency set'",
                   residency_title(e.kind, e.name).text, (int)e.regions.size, (const char *)e.regions.data, cluster);
  }
  return DW_OK;
}
