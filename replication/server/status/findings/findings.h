/* Health issues ("findings") with advice, and the overall health ("verdict"). They appear in the JSON status, on the
 * status page, and in `dabbawal status`, `top` and `doctor`. This module does no I/O.
 *
 * Findings include the problems of health.h, which already impair a node, and conditions that will do so soon or
 * after a failure. All checks read the JSON status, so the CLI can apply them to a node of an older release.
 * docs/reference/findings.md lists the findings.
 *
 * Whatever the status contains, each text is one line of UTF-8 without control characters, and each command consists
 * only of this program's own words and quoted arguments. */
#ifndef DW_STATUS_FINDINGS_H
#define DW_STATUS_FINDINGS_H

#include <cjson/cJSON.h>
#include <stdbool.h>
#include <stddef.h>

#define FINDINGS_MAX 96u
#define SENTENCES_BYTES 900u
#define COMMAND_BYTES 900u
#define COMMAND_LINES 2u
#define NODE_ID_BYTES 24u

enum finding_level {
  FINDING_NOTE,    /* informational; as a verdict, it means "ok" */
  FINDING_WARNING, /* needs attention before another failure occurs */
  FINDING_CRITICAL /* writes or reads fail now, or data is at risk */
};

struct commands {
  size_t count;
  char line[COMMAND_LINES][COMMAND_BYTES];
};

struct finding {
  char name[40];
  enum finding_level level;
  char about[NODE_ID_BYTES]; /* a node id; "" for the whole cluster or an unknown node */
  char what[SENTENCES_BYTES], advice[SENTENCES_BYTES];
  struct commands commands;
};

struct findings {
  const char *options; /* borrowed; appended to each command: quoted, with a leading space, or "" */
  size_t count;
  size_t left_out;                 /* how many of the least serious findings did not fit */
  struct finding at[FINDINGS_MAX]; /* most serious first, then in order of insertion */
  struct finding discarded;        /* scratch space for a finding that is discarded */
};

/* Facts that the caller knows better than the status does. A string is NULL or "" if unknown. */
struct findings_hints {
  const char *self;                  /* the address at which the CLI reaches the node's --resp port */
  const char *primary;               /* the --listen address of the current primary */
  const char *coordinator, *cluster; /* the node's --coordinator and --cluster-name */
  bool others_write;                 /* another node accepts writes, so losing this one is not critical */
};

/* Returns an empty list, which the caller frees with free(), or NULL if out of memory. */
struct findings *findings_new(const char *options);
/* Adds the findings for one node. The hints may be NULL. */
void findings_of_node(struct findings *, const cJSON *status, const struct findings_hints *);
/* The part of that which checks the membership record. `self` is the node's client address, or "". */
void findings_of_membership(struct findings *, const cJSON *status, const char *self);
/* The part that checks regions. Call it first, because its findings explain others. */
void findings_of_regions(struct findings *, const cJSON *status, const char *self);
void findings_of_erasures(struct findings *, const cJSON *status, const char *self);
void findings_of_migration(struct findings *, const cJSON *status);
void findings_of_prepared(struct findings *, const cJSON *status, const char *self);
void findings_of_links(struct findings *, const cJSON *status, const char *self); /* to other clusters */
void findings_of_shards(struct findings *, const cJSON *status, const struct findings_hints *);
/* Formats the `differences` of an entry in `sharding.shards`, such as "users and policies". The text is not cleaned. */
#define SHARD_DIFFERENCES_BYTES 100u
void shard_differences(const cJSON *shard, char out[SHARD_DIFFERENCES_BYTES]);

/* Adds a finding and returns it, so that the caller can add advice. The pointer is never NULL and is valid until the
 * next call. A finding with the same name and `about` as an earlier one is discarded. */
struct finding *findings_add(struct findings *, const char *name, enum finding_level, const char *about,
                             const char *what, ...) __attribute__((format(printf, 5, 6)));
bool findings_have(const struct findings *, const char *name, const char *about); /* a NULL `about` matches any node */

/* Appends a space, the formatted text and a full stop to a buffer of SENTENCES_BYTES. Text that does not fit is
 * truncated. */
void sentences_add(char *text, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Appends a space and the word, quoted for the shell. Returns false and leaves the line unchanged if the word does
 * not fit or is not valid text. */
bool shell_word(char *line, size_t cap, const char *word);
/* Adds the command "dabbawal WORDS... OPTIONS". `words` ends with NULL. Adds nothing if any word is "", which means
 * that its value is unknown. */
void commands_add(struct commands *, const char *options, const char *const *words);
#define COMMANDS_ADD(commands, options, ...) commands_add(commands, options, (const char *const[]){__VA_ARGS__, NULL})

struct verdict {
  enum finding_level level;
  char summary[SENTENCES_BYTES];
};
/* Derives the overall health. `well` is the summary to use if there are no findings above FINDING_NOTE. */
void findings_verdict(const struct findings *, const char *well, struct verdict *);
void findings_node_verdict(const struct findings *, const cJSON *status, struct verdict *);
const char *finding_level_name(enum finding_level); /* "note", "warning" or "critical" */
const char *verdict_level_name(enum finding_level); /* the same, but "ok" instead of "note" */

/* These add the fields `verdict` and `findings`, and the field `commands`, to an object. They return false if out of
 * memory. */
bool findings_json(cJSON *, const struct findings *, const struct verdict *);
bool commands_json(cJSON *, const struct commands *);
/* Takes ownership of a complete, malloc'd JSON status and returns it with `verdict` and `findings` added. Stores the
 * length in *n unless n is NULL. If out of memory, frees the status and returns NULL. */
char *findings_json_join(char *status, size_t *n);

#endif
