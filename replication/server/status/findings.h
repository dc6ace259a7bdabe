/* What is wrong, in words, and what to do about it: `verdict` and `findings` of the status, and what the page,
 * `dabbawal status`, `top` and `doctor` show. Pure.
 *
 * health.h decides what keeps a node from its work; its problems are findings here, beside what will do so soon or what
 * a failure would meet. All is read from the status as JSON, so the tool judges a node of an older release as that node
 * would judge itself. docs/reference/status.md lists the findings.
 *
 * Whatever the status holds, every text here is one line of UTF-8 without control characters, and a command is made of
 * this program's words and of quoted arguments.
 */
#ifndef DW_SERVER_FINDINGS_H
#define DW_SERVER_FINDINGS_H

#include <cjson/cJSON.h>
#include <stdbool.h>
#include <stddef.h>

#define FINDINGS_MAX 96u
#define SENTENCES_BYTES 900u
#define COMMAND_BYTES 900u
#define COMMAND_LINES 2u
#define NODE_ID_BYTES 24u

enum finding_level {
  FINDING_NOTE,    /* worth knowing; as a verdict: ok */
  FINDING_WARNING, /* see to it, before something else fails */
  FINDING_CRITICAL /* writes or reads fail now, or data is at risk */
};

struct commands {
  size_t count;
  char line[COMMAND_LINES][COMMAND_BYTES];
};

struct finding {
  char name[40];
  enum finding_level level;
  char about[NODE_ID_BYTES]; /* a node's id; "": the cluster, or nobody knows whom */
  char what[SENTENCES_BYTES], advice[SENTENCES_BYTES];
  struct commands commands;
};

struct findings {
  const char *options; /* borrowed: what follows each command, quoted and with a blank before it; or "" */
  size_t count;
  size_t left_out;                 /* the least serious ones, beyond FINDINGS_MAX */
  struct finding at[FINDINGS_MAX]; /* most serious first, then as they came */
  struct finding nowhere;          /* is written to in place of one that is not taken */
};

/* What the caller knows better than the status does. NULL or "": nothing. */
struct findings_hints {
  const char *self;                  /* where the tool reaches the node's --resp port */
  const char *primary;               /* the --listen address of the present primary */
  const char *coordinator, *cluster; /* the node's --coordinator and --cluster-name */
  bool others_write;                 /* another node takes writes: it is not critical that this one is left out */
};

/* Empty; free() it. NULL: no memory. */
struct findings *findings_new(const char *options);
/* Adds those of one node. Hints may be NULL. */
void findings_of_node(struct findings *, const cJSON *status, const struct findings_hints *);

/* Never NULL, and good until the next call. Of those with the same name and `about` the first is taken. */
struct finding *findings_add(struct findings *, const char *name, enum finding_level, const char *about,
                             const char *what, ...) __attribute__((format(printf, 5, 6)));
bool findings_have(const struct findings *, const char *name, const char *about); /* about NULL: anybody */

/* Appends to text of SENTENCES_BYTES, behind a blank, and ends it with a full stop. What has no room is cut. */
void sentences_add(char *text, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Appends a blank and the word as a shell takes it. False, and the line is as it was: no room, or it is no text. */
bool shell_word(char *line, size_t cap, const char *word);
/* "dabbawal WORDS... OPTIONS"; the words end with NULL. Nothing is added if one is "", which stands for not known. */
void commands_add(struct commands *, const char *options, const char *const *words);
#define COMMANDS_ADD(commands, options, ...) commands_add(commands, options, (const char *const[]){__VA_ARGS__, NULL})

struct verdict {
  enum finding_level level;
  char summary[SENTENCES_BYTES];
};
/* `well` is the summary if there is nothing but notes. */
void findings_verdict(const struct findings *, const char *well, struct verdict *);
void findings_node_verdict(const struct findings *, const cJSON *status, struct verdict *);
const char *finding_level_name(enum finding_level); /* "note", "warning", "critical". Static */
const char *verdict_level_name(enum finding_level); /* "ok" in place of "note" */

/* They add to an object: `verdict` and `findings`; `commands`. False: no memory. */
bool findings_json(cJSON *, const struct findings *, const struct verdict *);
bool commands_json(cJSON *, const struct commands *);
/* Takes a finished status, malloc'd, and returns it with both; *n, if given, is its length. NULL: no memory, and the
 * status is freed. */
char *findings_json_join(char *status, size_t *n);

#endif
