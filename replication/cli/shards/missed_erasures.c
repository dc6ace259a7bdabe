/* Finds the erasures that a deployment has made without a cluster that is about to be confirmed. */
#include <stdlib.h>

#include "engine/erasure/interface/inherited.h"
#include "engine/erasure/interface/parts.h"
#include "replication/archive/log/object.h"
#include "replication/cli/shards/shard_command.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/status/status_fields.h"
#include "wal/base/rfc3339.h"
#include "wal/base/service/clock.h"

#define RECORDS_MS 60000u

static uint64_t number_of(const cJSON *o, const char *field) {
  return strtoull(field_id(o, field), NULL, 10);
}

/* Replaces the list with the reply's parts. */
static int request_parts(const char *node, const char *request, struct buf *parts) {
  cJSON *list;
  const cJSON *one;
  int rc = shard_list_erasures(node, request, &list);
  parts->len = 0;
  cJSON_ArrayForEach(one, list) {
    const char *id = field_text(one, "id");
    const double ms = field_number(one, "requested_ms");
    struct part_record p = {.lsn = number_of(one, "lsn"),
                            .requested_ms = ms > 0 && ms < 1e13 ? (uint64_t)ms : 0,
                            .name = number_of(one, "name"),
                            .maker = (uint32_t)number_of(one, "maker"),
                            .prefix_len = field_true(one, "prefix")};
    (void)archive_name_hash(&id, '\0', &p.id);
    if (rc == DW_OK && part_id_concerns_shards(&p.id)) rc = buf_append(parts, &p, sizeof p);
  }
  cJSON_Delete(list);
  return rc;
}

static int read_parts(const struct deployed_shard *s, struct buf *parts, bool *is_older) {
  const int rc = request_parts(s->primary, "DW.SHARD PARTS", parts);
  *is_older = rc == DW_INVALID && dw_error_reason() == REASON_NONE; /* it has refused the subcommand */
  return *is_older ? request_parts(s->primary, "DW.ERASE LIST", parts) : rc;
}

struct missed_part {
  struct part_record part;
  const char *holder; /* the primary of a shard that has it, or NULL if only the archive does */
};

struct comparison {
  struct buf own, theirs; /* of struct part_record */
  const char *holder;     /* of `theirs` */
  struct buf missed;      /* of struct missed_part */
  bool has_confirmed;     /* another shard is confirmed */
};

/* A missed part joins the cluster's own, so that the other parts of that erasure are not listed again. */
static int add_missed(struct comparison *k) {
  int rc = DW_OK;
  parts_match(&k->theirs, &k->own);
  for (size_t i = 0; rc == DW_OK && i < parts_count(&k->theirs); i++) {
    const struct missed_part m = {*parts_at(&k->theirs, i), k->holder};
    if (m.part.is_covered) continue;
    rc = buf_append(&k->missed, &m, sizeof m);
    if (rc == DW_OK) rc = buf_append(&k->own, &m.part, sizeof m.part);
  }
  return rc;
}

static int add_settled(struct comparison *k) {
  parts_match(&k->theirs, &k->own);
  return parts_add_settled(&k->theirs, &k->own);
}

/* An unconfirmed shard counts too. After a restore of several shards, it may be the only one with an erasure. */
static int compare_all(const struct deployment *d, const struct deployed_shard *s, struct comparison *k,
                       int (*compare)(struct comparison *)) {
  int rc = DW_OK;
  for (const struct deployed_shard *other = d->shards; rc == DW_OK && other < d->shards + d->count; other++) {
    if (other == s || !other->map) continue;
    k->has_confirmed |= other->is_confirmed;
    k->holder = other->primary;
    rc = read_parts(other, &k->theirs, &(bool){false});
    if (rc == DW_OK) rc = compare(k);
  }
  return rc;
}

/* Only the maker of a part may know that it was repeated, so the first pass collects that. If all shards were restored
 * before an erasure, only the archive has it. */
static int find_missed(const struct deployment *d, const struct deployed_shard *s, struct comparison *k) {
  bool is_older;
  int rc = read_parts(s, &k->own, &is_older);
  if (rc == DW_OK) rc = compare_all(d, s, k, add_settled);
  if (rc == DW_OK) rc = compare_all(d, s, k, add_missed);
  if (rc || k->has_confirmed) return rc;
  k->holder = NULL;
  if (!is_older && (rc = request_parts(s->primary, "DW.SHARD ARCHIVED", &k->theirs)) == DW_OK) rc = add_missed(k);
  if (rc == DW_OK && !k->missed.len)
    fprintf(stderr,
            "No serving shard can be asked for later erasures. If shard %s has erased keys since this cluster was "
            "restored or copied, and this node's archive lacks that erasure, restore it again.\n",
            s->entry.name);
  return rc;
}

static int by_time(const void *x, const void *y) {
  const struct missed_part *a = x, *b = y;
  return (a->part.requested_ms > b->part.requested_ms) - (a->part.requested_ms < b->part.requested_ms);
}

static void print_missed(const struct missed_part *m, const char *node) {
  const struct part_record *p = &m->part;
  char id[2 * sizeof(struct hash128) + 1];
  hash128_hex(&p->id, id);
  if (!m->holder) {
    fprintf(stderr, "  %s, which the archive has from the original cluster or from a replacement of it\n", id);
    return;
  }
  fprintf(stderr, "  %s, of a %s, requested %s\n", id, p->prefix_len ? "prefix" : "key",
          rfc3339_format(p->requested_ms * NS_PER_MS).text);
  if (!part_is_tagged(p))
    fputs("    It has no tag, so a wrong or frozen clock can also cause this report.\n", stderr);
  else if (!shard_flag.ignore_erasures)
    fprintf(stderr, "    dabbawal erase %s %s --part %s --from %s\n", node, p->prefix_len ? "--prefix PREFIX" : "KEY",
            id, m->holder);
}

static void print_remedies(void) {
  fputs("Do one of these, and confirm it again:\n"
        "  - If its status shows keys-suspended, do what its primary's log says. That can apply the erasures.\n"
        "  - If it is a restore, restore it again, which applies the erasures that are archived by now.\n"
        "  - Run the command below each erasure, if there is one. It erases on this cluster only. The shards do not "
        "store erased names, so find the name in your own records; the command refuses a wrong one.\n"
        "  - Give --ignore-erasures, and then repeat each erasure with dabbawal erase. That also deletes newer values "
        "of its keys, on all shards.\n",
        stderr);
}

/* A copy that is not complete is never served, and does not have the source's records yet. */
static bool can_serve_keys(const struct shard_map *map) {
  return shard_map_slots(map, SLOT_OWNED, NULL) || shard_map_slots(map, SLOT_RETAINED, NULL) ||
         map->import.phase == IMPORT_READY;
}

int shard_check_erasures(const struct cli_call *c, const struct deployment *d, const struct deployed_shard *s) {
  struct comparison k = {0};
  const int rc = can_serve_keys(s->map) ? find_missed(d, s, &k) : DW_OK;
  const size_t count = k.missed.len / sizeof(struct missed_part);
  const bool refuses = !shard_flag.ignore_erasures;
  if (rc)
    cli_wrong(c->name, "%scannot check whether %s has missed an erasure: %s%s", refuses ? "" : "warning: ", s->primary,
              dw_last_error(), refuses ? ". To go on anyway, give --ignore-erasures" : "");
  if (count)
    cli_wrong(c->name, "%sthe cluster at %s has missed %zu erasure%s, so it could bring erased keys back%s:",
              refuses ? "" : "warning: ", s->primary, count, count == 1 ? "" : "s",
              refuses ? "; nothing was changed" : "");
  if (count) qsort(k.missed.data, count, sizeof(struct missed_part), by_time);
  for (size_t i = 0; i < count; i++) print_missed((const struct missed_part *)(void *)k.missed.data + i, s->primary);
  if (count && refuses) print_remedies();
  buf_free(&k.own);
  buf_free(&k.theirs);
  buf_free(&k.missed);
  return refuses && (rc || count) ? EXIT_RUNTIME : EXIT_OK;
}

/* ---- the records themselves -------------------------------------------------------------------------- */

/* The bytes belong to the client, which the caller closes even after an error. */
static int read_records(const char *node, struct resp_client **client, dw_bytes *records) {
  *client = NULL;
  const int rc = resp_client_open_as(node, NULL, RECORDS_MS, client);
  return rc ? rc : resp_client_ask(*client, WORDS("DW.SHARD", "RECORDS"), records);
}

int shard_check_erased_name(const char *node, const struct hash128 *id, const char *name, bool is_prefix) {
  struct resp_client *client;
  dw_bytes records = {0};
  int rc = read_records(node, &client, &records);
  if (rc == DW_OK)
    rc = inherited_check_name((struct slice){records.data, records.size}, id,
                              (struct slice){(const uint8_t *)name, strlen(name)}, is_prefix);
  resp_client_close(client);
  return rc;
}

static int pass_on(const struct deployed_shard *from, const char *to) {
  struct resp_client *client;
  struct buf reply = {0};
  dw_bytes records = {0};
  char kind;
  int rc = read_records(from->primary, &client, &records);
  if (rc == DW_OK)
    rc = resp_call_argv(to, RECORDS_MS, 3, (const void *[]){"DW.SHARD", "INHERIT", records.data},
                        (size_t[]){strlen("DW.SHARD"), strlen("INHERIT"), records.size}, &kind, &reply);
  resp_client_close(client);
  buf_free(&reply);
  return rc;
}

/* For a shard that has keys, the records could hide an erasure that it has really missed. */
void shard_pass_on_erasures(const struct cli_call *c, const struct deployment *d, const struct deployed_shard *to) {
  if (can_serve_keys(to->map)) return;
  for (const struct deployed_shard *s = d->shards; s < d->shards + d->count; s++)
    if (s != to && s->is_confirmed && pass_on(s, to->primary))
      cli_wrong(c->name,
                "warning: shard %s did not receive the erasure records of shard %s, so its restores may wrongly report "
                "missed erasures until slots move between them: %s",
                to->entry.name, s->entry.name, dw_last_error());
}
