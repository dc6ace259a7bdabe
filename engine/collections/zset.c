/* See zset.h. A score is stored as 8 bytes that sort like the number. A tree key is the score, then the member. */
#include "engine/collections/zset.h"

#include "engine/collections/encoding.h"
#include "engine/collections/records.h"
#include "engine/store/store.h"

#define SCORE_BYTES ZSET_SCORE_BYTES
#define SIGN (1ull << 63)

static uint64_t sortable(double score) {
  uint64_t bits;
  if (score == 0) return SIGN;
  memcpy(&bits, &score, sizeof bits);
  return bits & SIGN ? ~bits : bits | SIGN;
}

void zset_score_put(double score, uint8_t out[ZSET_SCORE_BYTES]) {
  put_big_endian(out, sortable(score), SCORE_BYTES);
}

double zset_score_of(struct slice value) {
  double score;
  uint64_t bits = value.n >= SCORE_BYTES ? get_big_endian(value.data, SCORE_BYTES) : SIGN;
  bits = bits & SIGN ? bits & ~SIGN : ~bits;
  memcpy(&score, &bits, sizeof score);
  return score;
}

static int make_key(struct buf *key, uint64_t score, struct slice member) {
  uint8_t bytes[SCORE_BYTES];
  put_big_endian(bytes, score, SCORE_BYTES);
  return buf_splice(key, 0, key->len, (const struct slice[]){{bytes, SCORE_BYTES}, member}, 2);
}

int zset_store(struct collection *c, struct map_entry *e, double score) {
  struct buf key = {0};
  const bool moves = e->found;
  const uint64_t old = sortable(zset_score_of(e->value));
  int rc = make_key(&key, sortable(score), e->field);
  if (rc == DW_OK) rc = map_store(c, e, (struct slice){key.data, SCORE_BYTES});
  if (rc == DW_OK && moves) {
    put_big_endian(key.data, old, SCORE_BYTES);
    rc = tree_remove(c, buf_slice(&key));
    put_big_endian(key.data, sortable(score), SCORE_BYTES);
  }
  if (rc == DW_OK) rc = tree_insert(c, buf_slice(&key));
  buf_free(&key);
  return rc;
}

int zset_erase(struct collection *c, struct map_entry *e) {
  struct buf key = {0};
  int rc = make_key(&key, sortable(zset_score_of(e->value)), e->field);
  if (rc == DW_OK) rc = map_erase(c, e);
  if (rc == DW_OK) rc = tree_remove(c, buf_slice(&key));
  buf_free(&key);
  return rc;
}

int zset_erase_in_run(struct collection *c, struct zset_run *run, struct slice member, double score) {
  struct map_entry e;
  const bool begins = !run->count++;
  int rc = begins || run->reverse ? make_key(&run->first, sortable(score), member) : DW_OK;
  if (rc == DW_OK && run->scans) return begins || !run->reverse ? make_key(&run->last, sortable(score), member) : DW_OK;
  if (rc || (rc = map_find(c, member, &e))) return rc;
  return e.found ? map_erase(c, &e) : collection_damaged(c);
}

static int compare_with_key(struct slice member, struct slice score, const struct buf *key) {
  const int order = key_cmp(score.data, score.n, key->data, SCORE_BYTES);
  return order ? order : key_cmp(member.data, member.n, key->data + SCORE_BYTES, key->len - SCORE_BYTES);
}

static int is_in_run(void *arg, struct slice member, struct slice score, bool *inside) {
  const struct zset_run *run = arg;
  *inside = compare_with_key(member, score, &run->first) >= 0 && compare_with_key(member, score, &run->last) <= 0;
  return DW_OK;
}

int zset_end_run(struct collection *c, struct zset_run *run, int rc) {
  if (rc == DW_OK && run->scans && run->count) rc = map_erase_chosen(c, run->count, is_in_run, run);
  if (rc == DW_OK) rc = tree_remove_run(c, buf_slice(&run->first), run->count);
  buf_free(&run->last);
  buf_free(&run->first);
  return rc;
}

int zset_put(struct collection *c, struct slice member, double score) {
  struct map_entry e;
  const int rc = map_find(c, member, &e);
  return rc ? rc : zset_store(c, &e, score);
}

static int make_position(struct buf *key, double score, struct slice member, bool after) {
  const int rc = make_key(key, sortable(score) + (after && !member.data), member.data ? member : (struct slice){0});
  return rc == DW_OK && after && member.data ? buf_append(key, "", 1) : rc;
}

int zset_seek(struct tree_cursor *t, struct collection *c, double score, struct slice member, bool after,
              bool reverse) {
  struct buf key = {0};
  int rc = make_position(&key, score, member, after);
  if (rc == DW_OK) rc = tree_seek(t, c, buf_slice(&key), reverse);
  buf_free(&key);
  return rc;
}

int zset_rank(struct collection *c, double score, struct slice member, bool after, uint64_t *rank) {
  struct buf key = {0};
  int rc = make_position(&key, score, member, after);
  if (rc == DW_OK) rc = tree_rank(c, buf_slice(&key), rank);
  buf_free(&key);
  return rc;
}

int zset_next(struct tree_cursor *t, struct slice *member, double *score) {
  struct slice key;
  const int rc = tree_next(t, &key);
  if (rc) return rc;
  if (key.n < SCORE_BYTES) return collection_damaged(t->c);
  *score = zset_score_of(key);
  *member = (struct slice){key.data + SCORE_BYTES, key.n - SCORE_BYTES};
  return DW_OK;
}
