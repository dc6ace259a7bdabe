/* Finds the erasures that a deployment has made without a cluster that is about to be confirmed. */
#include <stdlib.h>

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

struct comparison {
  struct buf own, theirs, missed;
};

/* A missed part joins the cluster's own, so that the other parts of that erasure are not listed again. */
static int add_missed(struct comparison *k) {
  int rc = DW_OK;
  parts_match(&k->theirs, &k->own);
  for (size_t i = 0; rc == DW_OK && i < parts_count(&k->theirs); i++) {
    const struct part_record *p = parts_at(&k->theirs, i);
    if (!p->is_covered) rc = buf_append(&k->missed, p, sizeof *p);
    if (!p->is_covered && rc == DW_OK) rc = buf_append(&k->own, p, sizeof *p);
  }
  return rc;
}

/* An unconfirmed shard counts too, because after a restore of several shards, it may be the only one that has an
 * erasure. If all shards were restored before an erasure, only the archive has it. */
static int find_missed(const struct deployment *d, const struct deployed_shard *s, struct comparison *k) {
  bool has_confirmed = false, is_older;
  int rc = read_parts(s, &k->own, &is_older);
  for (const struct deployed_shard *other = d->shards; rc == DW_OK && other < d->shards + d->count; other++) {
    if (other == s || !other->map) continue;
    has_confirmed |= other->is_confirmed;
    rc = read_parts(other, &k->theirs, &(bool){false});
    if (rc == DW_OK) rc = add_missed(k);
  }
  if (rc || has_confirmed || is_older) return rc;
  rc = request_parts(s->primary, "DW.SHARD ARCHIVED", &k->theirs);
  return rc ? rc : add_missed(k);
}

static void print_missed(const struct buf *missed) {
  char id[2 * sizeof(struct hash128) + 1];
  for (size_t i = 0; i < parts_count(missed); i++) {
    const struct part_record *p = parts_at(missed, i);
    hash128_hex(&p->id, id);
    if (p->requested_ms)
      fprintf(stderr, "  %s, of a %s, requested %s%s\n", id, p->prefix_len ? "prefix" : "key",
              rfc3339_format(p->requested_ms * NS_PER_MS).text,
              part_is_tagged(p) ? "" : "; it has no tag, so a wrong or frozen clock can cause this report");
    else
      fprintf(stderr, "  %s, in the archive of the original cluster\n", id);
  }
}

static void print_remedies(const char *node) {
  fprintf(stderr,
          "Do one of these, and confirm it again:\n"
          "  - If it is a restore, restore it again, which applies the erasures that are archived by now.\n"
          "  - Erase the keys on this cluster only, for each id: dabbawal erase %s KEY --part ID\n"
          "    For a prefix, give --prefix PREFIX instead of KEY. The shards do not store erased names, so find them "
          "in your own records, by the time or by the last 12 digits of the id.\n"
          "  - If the keys may stay, or an erasure without a tag is still listed after that, give --ignore-erasures.\n",
          node);
}

static bool may_serve_keys(const struct shard_map *map) {
  return shard_map_slots(map, SLOT_FOREIGN, NULL) + shard_map_slots(map, SLOT_GARBAGE, NULL) < SLOT_COUNT;
}

int shard_check_erasures(const struct cli_call *c, const struct deployment *d, const struct deployed_shard *s) {
  struct comparison k = {0};
  const int rc = may_serve_keys(s->map) ? find_missed(d, s, &k) : DW_OK;
  const size_t count = parts_count(&k.missed);
  const bool refuses = !shard_flag.ignore_erasures;
  if (rc)
    cli_wrong(c->name, "%scannot check whether %s has missed an erasure: %s%s", refuses ? "" : "warning: ", s->primary,
              dw_last_error(), refuses ? ". To go on anyway, give --ignore-erasures" : "");
  if (count)
    cli_wrong(c->name, "%sthe cluster at %s has missed %zu erasure%s, so it could bring erased keys back%s:",
              refuses ? "" : "warning: ", s->primary, count, count == 1 ? "" : "s",
              refuses ? "; nothing was changed" : "");
  print_missed(&k.missed);
  if (count && refuses) print_remedies(s->primary);
  buf_free(&k.own);
  buf_free(&k.theirs);
  buf_free(&k.missed);
  return refuses && (rc || count) ? EXIT_RUNTIME : EXIT_OK;
}

/* ---- a shard that gets slots without a move ---------------------------------------------------------- */

static int pass_on(const char *from, const char *to) {
  struct resp_client *client = NULL;
  struct buf reply = {0};
  dw_bytes records = {0};
  char kind;
  int rc = resp_client_open_as(from, NULL, RECORDS_MS, &client);
  if (rc == DW_OK) rc = resp_client_ask(client, WORDS("DW.SHARD", "RECORDS"), &records);
  if (rc == DW_OK && records.size)
    rc = resp_call_argv(to, RECORDS_MS, 3, (const void *[]){"DW.SHARD", "INHERIT", records.data},
                        (size_t[]){strlen("DW.SHARD"), strlen("INHERIT"), records.size}, &kind, &reply);
  resp_client_close(client);
  buf_free(&reply);
  return rc;
}

void shard_pass_on_erasures(const struct cli_call *c, const struct deployment *d, const struct deployed_shard *to) {
  for (const struct deployed_shard *s = d->shards; s < d->shards + d->count; s++)
    if (s != to && s->is_confirmed && pass_on(s->primary, to->primary))
      cli_wrong(c->name,
                "warning: shard %s has not got the erasure records of shard %s, so its restores may wrongly report "
                "missed erasures until slots move between them: %s",
                to->entry.name, s->entry.name, dw_last_error());
}
