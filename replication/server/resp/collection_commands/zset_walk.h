/* What the sorted set commands share: parsing scores and ranges, walking through a range, and replying with members. */
#ifndef DW_RESP_COLLECTION_COMMANDS_ZSET_WALK_H
#define DW_RESP_COLLECTION_COMMANDS_ZSET_WALK_H

#include "engine/collections/zset.h"
#include "replication/server/resp/collection_commands/collection_context.h"

#define SCORE_TEXT_BYTES 24u /* the longest score in a reply */

/* Parses a score or a weight. Returns false if it is invalid. */
bool parse_score(struct slice text, double *score);
/* The same, but accepts what strtod does: leading spaces, an empty text, and a number that is out of range, for which
 * it sets *out_of_range. Redis parses the bounds of a range and the weights of SORT in this way. */
bool parse_loose_score(struct slice text, double *score, bool *out_of_range);

/* What ZADD or GEOADD adds. From argument `first` on, each member follows the arguments that give its score. */
struct zset_add {
  bool nx, xx, gt, lt, ch, incr;
  size_t first, score_words;
  double (*score_at)(const struct cmd *, size_t i); /* the caller has checked these arguments */
};
/* Adds the members, saves the sorted set and replies. */
int zset_add_members(struct key_command *, const struct cmd *, const struct zset_add *, struct collection *);

enum range_kind { BY_RANK, BY_SCORE, BY_LEX };

struct zset_bound {
  double score;        /* with BY_LEX: -1 for "-", 1 for "+", otherwise 0 */
  struct slice member; /* only with BY_LEX */
  bool exclusive;
};

struct zset_range {
  enum range_kind kind;
  bool reverse;               /* begin with the highest score */
  long long start, stop;      /* BY_RANK: inclusive, in the order of the walk; negative ranks count from its end */
  struct zset_bound min, max; /* the other kinds */
  long long offset, limit;    /* the other kinds: how many members to skip, and to return; a negative limit means all */
};
static inline struct zset_range zset_ranks(long long start, long long stop, bool reverse) {
  return (struct zset_range){.kind = BY_RANK, .reverse = reverse, .start = start, .stop = stop};
}
/* Parses arguments `at` and `at + 1` into a range whose kind and direction are set. The range borrows them. Returns
 * NULL, or the error to send. */
const char *zset_parse_range(const struct cmd *, size_t at, struct zset_range *);

/* Calls `visit` for each member in the range, and sets *count to the number of calls. `visit` may be NULL. It may
 * remove the member, whose bytes are valid until it returns. It ends the walk with an error, or with DW_NOT_FOUND for
 * success. BY_LEX seeks only among the members with the first score. */
typedef int (*zset_visit_fn)(void *arg, struct slice member, double score);
int zset_walk(struct collection *, const struct zset_range *, zset_visit_fn visit, void *arg, uint64_t *count);
/* Counts the members in a range that has no offset or limit. Takes logarithmic time, unless it is BY_LEX and the scores
 * differ. */
int zset_count(struct collection *, const struct zset_range *, uint64_t *count);
/* Removes the members in a range that has no offset or limit. First calls `visit`, which may be NULL, for each. */
int zset_remove_range(struct collection *, const struct zset_range *, zset_visit_fn visit, void *arg, uint64_t *count);

/* Returns the total size of a collection's elements, without the scores of a sorted set. */
static inline uint64_t bytes_without_scores(const struct collection *c) {
  return c->bytes - (c->type == VALUE_ZSET ? c->count * sizeof(double) : 0);
}

/* How a reply lists members: alone, each followed by its score, or each in an array with its score. */
enum score_layout { NO_SCORES, FLAT_SCORES, NESTED_SCORES };
static inline enum score_layout with_scores(const struct key_command *e) {
  return e->proto == RESP3 ? NESTED_SCORES : FLAT_SCORES;
}
static inline size_t reply_length(enum score_layout layout, uint64_t members) {
  return (size_t)(layout == FLAT_SCORES ? 2 * members : members);
}
struct member_reply {
  struct key_command *e;
  enum score_layout layout;
};
int zset_reply_member(void *member_reply, struct slice member, double score); /* a zset_visit_fn */

#endif
