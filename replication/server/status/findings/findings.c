/* The list of findings, with its text, commands and JSON. findings_node.c contains the checks. */
#include "replication/server/status/findings/findings.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/util/json.h"
#include "replication/util/text.h"

/* ---- sentences and commands ---------------------------------------------------------------------- */

static void sentences_add_list(char *text, const char *fmt, va_list ap) {
  char raw[2 * SENTENCES_BYTES];
  size_t at = strlen(text);
  vsnprintf(raw, sizeof raw, fmt, ap);
  if (!raw[0] || at + 8 >= SENTENCES_BYTES) return;
  if (at) text[at++] = ' ';
  text_clean(text + at, SENTENCES_BYTES - at - 1, raw);
  at = strlen(text);
  if (text[at - 1] != '.') memcpy(text + at, ".", 2);
}

void sentences_add(char *text, const char *fmt, ...) {
  va_list ap;
  va_start(ap, fmt);
  sentences_add_list(text, fmt, ap);
  va_end(ap);
}

/* Backslashes are escaped outside the single quotes, because inside them fish treats a backslash as an escape and sh
 * does not. */
bool shell_word(char *line, size_t cap, const char *word) {
  static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.,:/@_-";
  const size_t n = strlen(word);
  const bool quoted = !n || strspn(word, plain) != n;
  size_t at = strlen(line), need = 1 + n + (quoted ? 2 : 0);
  for (size_t i = 0; i < n; i++) need += word[i] == '\'' || word[i] == '\\' ? 3 : 0;
  if (at + need >= cap || !text_is_utf8(word, n)) return false;
  line[at++] = ' ';
  if (quoted) line[at++] = '\'';
  for (size_t i = 0; i < n; i++) {
    if (word[i] == '\'' || word[i] == '\\')
      at += (size_t)snprintf(line + at, cap - at, "'\\%c'", word[i]);
    else
      line[at++] = word[i];
  }
  if (quoted) line[at++] = '\'';
  line[at] = '\0';
  return true;
}

void commands_add(struct commands *c, const char *options, const char *const *words) {
  char line[COMMAND_BYTES] = "dabbawal";
  for (; *words; words++)
    if (!**words || !shell_word(line, sizeof line, *words)) return;
  const size_t n = strlen(line), more = strlen(options);
  if (c->count == COMMAND_LINES || n + more >= sizeof line) return;
  memcpy(line + n, options, more + 1);
  memcpy(c->line[c->count++], line, n + more + 1);
}

/* ---- the list ------------------------------------------------------------------------------------ */

struct findings *findings_new(const char *options) {
  struct findings *all = malloc(sizeof *all); /* not zeroed: it is large and mostly unused */
  if (!all) return NULL;
  all->options = options;
  all->count = all->left_out = 0;
  return all;
}

bool findings_have(const struct findings *all, const char *name, const char *about) {
  for (size_t i = 0; i < all->count; i++)
    if (strcmp(all->at[i].name, name) == 0 && (!about || strcmp(all->at[i].about, about) == 0)) return true;
  return false;
}

static struct finding *make_room(struct findings *all, enum finding_level level) {
  size_t at = all->count;
  while (at && all->at[at - 1].level < level) at--;
  if (all->count == FINDINGS_MAX) {
    all->left_out++;
    if (at == FINDINGS_MAX) return &all->discarded;
    all->count--;
  }
  memmove(&all->at[at + 1], &all->at[at], (all->count++ - at) * sizeof *all->at);
  return &all->at[at];
}

struct finding *findings_add(struct findings *all, const char *name, enum finding_level level, const char *about,
                             const char *what, ...) {
  struct finding *f = findings_have(all, name, about) ? &all->discarded : make_room(all, level);
  va_list ap;
  text_clean(f->name, sizeof f->name, name);
  text_clean(f->about, sizeof f->about, about);
  f->level = level;
  f->what[0] = f->advice[0] = '\0';
  f->commands.count = 0;
  va_start(ap, what);
  sentences_add_list(f->what, what, ap);
  va_end(ap);
  return f;
}

/* The summary is the first sentence of the most serious finding. */
void findings_verdict(const struct findings *all, const char *well, struct verdict *v) {
  size_t serious = 0;
  while (serious < all->count && all->at[serious].level > FINDING_NOTE) serious++;
  if (serious == FINDINGS_MAX) serious += all->left_out;
  v->level = serious ? all->at[0].level : FINDING_NOTE;
  v->summary[0] = '\0';
  const char *text = serious ? all->at[0].what : well, *end = serious ? strstr(text, ". ") : NULL;
  sentences_add(v->summary, "%.*s", end ? (int)(end - text) : (int)strlen(text), text);
  if (serious == 2) sentences_add(v->summary, "One more issue needs attention");
  if (serious > 2) sentences_add(v->summary, "%zu more issues need attention", serious - 1);
}

const char *finding_level_name(enum finding_level level) {
  return level == FINDING_CRITICAL ? "critical" : level == FINDING_WARNING ? "warning" : "note";
}

const char *verdict_level_name(enum finding_level level) {
  return level == FINDING_NOTE ? "ok" : finding_level_name(level);
}

/* ---- JSON ---------------------------------------------------------------------------------------- */

/* cJSON_AddItemToArray fails only if the item is NULL, so nothing leaks.
 *
 * @status findings[].commands (array): The commands that carry out the advice, in order. The array is often empty.
 * @status findings[].commands[] (string): One shell command. */
bool commands_json(cJSON *o, const struct commands *c) {
  cJSON *list = cJSON_AddArrayToObject(o, "commands");
  for (size_t i = 0; list && i < c->count; i++)
    if (!cJSON_AddItemToArray(list, cJSON_CreateString(c->line[i]))) return false;
  return list != NULL;
}

/* @status findings[].finding (string): The [name of the issue](docs/reference/findings.md).
 * @status findings[].level (string): `note`, `warning` or `critical`.
 * @status findings[].about (string): The id of the affected node, or `""` if the issue affects the whole cluster.
 * @status findings[].what (string): A description of what is wrong.
 * @status findings[].advice (string): A description of what to do. */
static bool finding_json(cJSON *list, const struct finding *f) {
  cJSON *o = json_append_object(list);
  return json_text(o, "finding", f->name) && json_text(o, "level", finding_level_name(f->level)) &&
         json_text(o, "about", f->about) && json_text(o, "what", f->what) && json_text(o, "advice", f->advice) &&
         commands_json(o, &f->commands);
}

/* @status verdict (object): The overall health of the node.
 * @status verdict.level (string): The level of the most serious health issue: `ok`, `warning` or `critical`.
 * @status verdict.summary (string): A description of the most serious health issue, and the number of other issues.
 * @status findings (array): Up to 96 health issues. The most serious issue comes first. */
bool findings_json(cJSON *o, const struct findings *all, const struct verdict *v) {
  cJSON *verdict = cJSON_AddObjectToObject(o, "verdict");
  if (!verdict || !json_text(verdict, "level", verdict_level_name(v->level)) ||
      !json_text(verdict, "summary", v->summary))
    return false;
  cJSON *list = cJSON_AddArrayToObject(o, "findings");
  for (size_t i = 0; list && i < all->count; i++)
    if (!finding_json(list, &all->at[i])) return false;
  return list != NULL;
}

char *findings_json_join(char *text, size_t *n) {
  struct findings *all = findings_new("");
  cJSON *status = all ? cJSON_Parse(text) : NULL, *o = status ? cJSON_CreateObject() : NULL;
  struct verdict v;
  if (o) {
    findings_of_node(all, status, NULL);
    findings_node_verdict(all, status, &v);
  }
  text = json_join(text, o, o && findings_json(o, all, &v), n);
  cJSON_Delete(status);
  free(all);
  return text;
}
