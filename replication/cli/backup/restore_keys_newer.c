/* The second pass of restore --keys: finds the cluster's keys that the source lacks, and counts or deletes them. */
#include <stdio.h>

#include "engine/core/engine.h"
#include "replication/cli/backup/restore_keys_state.h"

#define SCAN_COUNT "512" /* this many keys of the maximum length fit into a reply */

static int see_nothing(void *arg, const char *val, size_t n) {
  (void)arg, (void)val, (void)n;
  return DW_OK;
}

/* The reply is the cursor, then keys. The keys to delete are stored with a length prefix for the next exchange. */
static int hear_scan(struct run *r, size_t nth, const struct resp_reader *reply) {
  size_t n = sizeof r->cursor;
  const uint8_t *cursor = resp_reader_elements(reply) ? resp_reader_element(reply, 0, &n) : NULL;
  (void)nth;
  if (!cursor || n >= sizeof r->cursor)
    return dw_fail(DW_CORRUPT, "%s sent a reply to SCAN that has no valid cursor", r->address);
  snprintf(r->cursor, sizeof r->cursor, "%.*s", (int)n, cursor);
  for (size_t k = 1; k < resp_reader_elements(reply); k++) {
    const uint8_t *key = resp_reader_element(reply, k, &n);
    struct value_head head;
    int rc = copy_has_prefix(r, key, n) && copy_is_in_slots(r, key, n)
                 ? engine_snapshot_look(r->snapshot, database_ns(r->db), key, n, &head, see_nothing, NULL)
                 : DW_OK;
    if (rc == DW_NOT_FOUND && r->opt->delete_newer && !r->opt->dry_run) {
      if ((rc = buf_append(&r->bytes, &n, sizeof n)) == DW_OK) rc = buf_append(&r->bytes, key, n);
    } else if (rc == DW_NOT_FOUND) {
      copy_count_key(r, r->opt->delete_newer ? FATE_DELETED : FATE_NEWER, key, n);
      rc = DW_OK;
    }
    if (rc) return rc;
  }
  return DW_OK;
}

static int hear_deleted(struct run *r, size_t nth, const struct resp_reader *reply) {
  (void)nth;
  if (copy_note_refused_key(r, reply))
    r->count[FATE_REFUSED]++;
  else if (reply->has_error)
    return copy_fail_reply(r, reply);
  else
    r->count[FATE_DELETED] += copy_number(reply->text.data, reply->text.len);
  return DW_OK;
}

static int delete_found(struct run *r) {
  int rc = DW_OK;
  for (size_t at = 0, n; rc == DW_OK && at < r->bytes.len; at += sizeof n + n) {
    memcpy(&n, r->bytes.data + at, sizeof n);
    rc = copy_ask_about(r, "DEL", r->bytes.data + at + sizeof n, n);
  }
  r->bytes.len = 0;
  r->expects_errors = true;
  return rc ? rc : copy_exchange(r, hear_deleted);
}

/* Escapes the prefix, so that MATCH takes it literally. */
static int make_pattern(const char *prefix, struct buf *pattern) {
  int rc = DW_OK;
  for (const char *c = prefix; rc == DW_OK && *c; c++) {
    if (strchr("*?[]\\", *c)) rc = buf_append(pattern, "\\", 1);
    if (rc == DW_OK) rc = buf_append(pattern, c, 1);
  }
  return rc ? rc : buf_append(pattern, "*", 1);
}

int copy_scan_cluster_keys(struct run *r) {
  struct buf pattern = {0};
  int rc = make_pattern(r->opt->prefix, &pattern);
  snprintf(r->cursor, sizeof r->cursor, "0");
  while (rc == DW_OK) {
    rc = copy_ask(r, 6, (const void *[]){"SCAN", r->cursor, "MATCH", pattern.data, "COUNT", SCAN_COUNT},
                  (size_t[]){4, strlen(r->cursor), 5, pattern.len, 5, strlen(SCAN_COUNT)});
    if (rc == DW_OK) rc = copy_exchange(r, hear_scan);
    if (rc == DW_OK) rc = delete_found(r);
    if (strcmp(r->cursor, "0") == 0) break;
  }
  buf_free(&pattern);
  return rc;
}
