/* See erasure_rounds.h. */
#include "replication/cli/shards/erasure_rounds.h"

#include <string.h>

#include "replication/cli/erasure_request.h"
#include "wal/base/env.h"

#define ROUNDS_MAX 8u /* over all shards */

static int choose_tag(struct erasure_rounds *r) {
  struct env *env = env_posix();
  uint64_t bits = 0;
  const int rc = env->ops->random(env, &bits, sizeof bits);
  snprintf(r->tag, sizeof r->tag, "%012llx", (unsigned long long)(bits >> 16));
  return rc;
}

/* A doubt is tolerable only if each shard has a single part. Otherwise the parts that the id names could complete
 * although another one is lost. */
static int erase_on_shard(const struct deployed_shard *s, struct erasure_rounds *r, bool is_reported) {
  const bool is_repeat = erasure_parts_find(&r->parts, s->entry.name) != NULL;
  if (is_repeat && r->doubt.text[0]) return dw_fail_again(r->doubt.rc, &r->doubt);
  r->has_repeated |= is_repeat;
  const char *kind = r->is_prefix ? "PREFIX" : "KEY", *tag = r->tag[0] ? r->tag : NULL;
  struct begun_erasure part;
  int rc = erasure_begin(s->primary, WORDS("DW.ERASE", kind, r->name, "SHARD", tag), &part);
  if (rc == DW_INVALID && tag && !part.id[0] && dw_error_reason() == REASON_NONE) {
    r->tag[0] = 0;
    rc = erasure_begin(s->primary, WORDS("DW.ERASE", kind, r->name, "SHARD"), &part);
  }
  if (rc) dw_fail_prefix(rc, "shard %s", s->entry.name);
  if (rc && (!part.id[0] || r->has_repeated)) return rc;
  if (rc && !r->doubt.text[0]) r->doubt = dw_error_keep();
  r->may_have_found_keys |= !part.has_no_keys;
  return is_reported ? erasure_parts_set(&r->parts, s->entry.name, part.id, part.lsn) : DW_OK;
}

/* An untagged part matches only untagged ones. So if a shard of an older release refuses the tag, the shards that
 * have accepted it get an untagged part too. */
static int erase_on_next(const struct deployment *d, size_t next, struct erasure_rounds *r, bool is_reported) {
  const bool had_tag = r->tag[0] != 0;
  int rc = erase_on_shard(&d->shards[next], r, is_reported);
  for (size_t i = 0; rc == DW_OK && had_tag && !r->tag[0] && i < d->count; i++)
    if (i != next && erasure_parts_find(&r->parts, d->shards[i].entry.name))
      rc = erase_on_shard(&d->shards[i], r, false);
  return rc;
}

/* Returns a number that changes whenever a shard begins an attempt to move slots. */
static uint64_t sum_of_attempts(const struct deployment *d) {
  uint64_t sum = 0;
  for (size_t i = 0; i < d->count; i++) sum += d->shards[i].map->import.attempt;
  return sum;
}

/* A move during the rounds can give a shard the tag before it has made its last part. Only a new tag shows a later
 * restore that the shard has all of its parts. */
static int erase_with_new_tag(const struct deployment *d, struct erasure_rounds *r) {
  int rc = choose_tag(r);
  for (size_t i = 0; rc == DW_OK && i < d->count; i++) rc = erase_on_next(d, i, r, false);
  return rc;
}

/* A move can bring the keys to a shard that is erased already, so the rounds end only when a new look finds none. */
int erasure_rounds_run(struct erasure_rounds *r, const char *node, struct deployment **d) {
  const uint64_t attempts = sum_of_attempts(*d);
  int rc = choose_tag(r);
  for (unsigned round = 0; rc == DW_OK; round++) {
    bool erased = false;
    if (!*d) return dw_fail(DW_INVALID, "%s is no longer a shard", node), DW_INVALID;
    rc = deployment_check_confirmed(*d);
    for (size_t i = 0; rc == DW_OK && i < (*d)->count; i++) {
      if (!erasure_parts_miss(&r->parts, &(*d)->shards[i])) continue;
      erased = true;
      rc = round < ROUNDS_MAX ? erase_on_next(*d, i, r, true)
                              : dw_fail(DW_CONFLICT, "moves begin faster than the shards can erase; cancel them first");
    }
    if (rc) return rc;
    if (!erased) return !r->tag[0] || sum_of_attempts(*d) == attempts ? DW_OK : erase_with_new_tag(*d, r);
    deployment_free(*d);
    rc = deployment_look(node, d);
  }
  return rc;
}

/* No move can take keys from an unconfirmed cluster, so one round is enough. */
int erasure_rounds_make_up(struct erasure_rounds *r, const struct deployed_shard *s, const char *id) {
  snprintf(r->tag, sizeof r->tag, "%s", id + strlen(id) - 2 * PART_TAG_BYTES);
  return erase_on_shard(s, r, true);
}
