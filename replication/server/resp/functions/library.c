/* See library.h. */
#include "replication/server/resp/functions/library.h"

#include <ctype.h>
#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define QUOTED(s) (int)least((s).n, (size_t)128), (const char *)(s).data

const char *const script_flag_names[] = {"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys",
                                         NULL};

/* ---- records --------------------------------------------------------------------------------------- */

int library_begin_record(struct buf *record, struct slice name, struct slice code) {
  const int rc = append_with_length(record, name);
  return rc ? rc : append_with_length(record, code);
}

int function_append(struct buf *record, const struct function *f) {
  uint8_t bits[VARINT64_BYTES];
  int rc = append_with_length(record, f->name);
  if (rc == DW_OK) rc = buf_append(record, bits, varint64_put(bits, f->flags << 1 | (f->description.data != NULL)));
  return rc || !f->description.data ? rc : append_with_length(record, f->description);
}

bool function_next(struct slice *rest, struct function *f) {
  struct slice in = *rest;
  uint64_t bits;
  *f = (struct function){0};
  if (!take_bytes(&in, &f->name) || !take_varint(&in, &bits) || (bits & 1 && !take_bytes(&in, &f->description)))
    return false;
  f->flags = bits >> 1;
  *rest = in;
  return true;
}

static bool parse_record(struct library *l) {
  struct slice rest = {l->record, l->record_n};
  if (!take_bytes(&rest, &l->name) || !take_bytes(&rest, &l->code)) return false;
  l->functions = rest;
  for (struct function f; function_next(&rest, &f);) l->function_count++;
  return !rest.n;
}

int library_create(const char *sha, struct slice record, struct library **out) {
  struct library *l = malloc(sizeof *l + record.n);
  if (!l) return dw_fail_nomem(record.n);
  *l = (struct library){.refs = 1, .record_n = record.n};
  memcpy(l->sha, sha, SHA_DIGITS);
  if (record.n) memcpy(l->record, record.data, record.n);
  if (!parse_record(l)) {
    free(l);
    return dw_fail(DW_CORRUPT, "a stored library of functions is damaged");
  }
  *out = l;
  return DW_OK;
}

struct library *library_hold(struct library *l) {
  atomic_fetch_add(&l->refs, 1);
  return l;
}

void library_release(struct library *l) {
  if (l && atomic_fetch_sub(&l->refs, 1) == 1) free(l);
}

/* ---- the first line -------------------------------------------------------------------------------- */

struct slice library_body(struct slice code) {
  const uint8_t *end = code.n ? memchr(code.data, '\n', code.n) : NULL;
  return (struct slice){end, end ? code.n - (size_t)(end - code.data) : 0};
}

int library_check_name(const char *kind, struct slice name) {
  size_t n = 0;
  while (n < name.n && name.data[n] < 128 && (isalnum(name.data[n]) || name.data[n] == '_')) n++;
  if (n && n == name.n) return DW_OK;
  return dw_fail(
      DW_INVALID,
      "%s names can only contain letters, numbers, or underscores(_) and must be at least one character long", kind);
}

/* Removes a word, which may be empty, and the white space after it. */
static struct slice take_word(struct slice *line) {
  struct slice word = {line->data, 0};
  while (word.n < line->n && !isspace(word.data[word.n])) word.n++;
  size_t used = word.n;
  while (used < line->n && isspace(line->data[used])) used++;
  *line = (struct slice){line->data + used, line->n - used};
  return word;
}

static bool begins_with(struct slice text, const char *start) {
  return text.n >= strlen(start) && strncasecmp((const char *)text.data, start, strlen(start)) == 0;
}

static struct slice unquoted(struct slice s) {
  const bool has_quotes = s.n > 1 && (s.data[0] == '"' || s.data[0] == '\'') && s.data[s.n - 1] == s.data[0];
  return has_quotes ? (struct slice){s.data + 1, s.n - 2} : s;
}

int library_parse_header(struct slice code, struct slice *name) {
  if (!begins_with(code, "#!")) return dw_fail(DW_INVALID, "Missing library metadata");
  const size_t body_n = library_body(code).n;
  if (!body_n) return dw_fail(DW_INVALID, "Invalid library metadata");
  struct slice line = {code.data + 2, code.n - body_n - 2};
  const struct slice engine = take_word(&line);
  *name = (struct slice){0};
  while (line.n) {
    const struct slice word = take_word(&line);
    if (!begins_with(word, "name=")) return dw_fail(DW_INVALID, "Invalid metadata value given: %.*s", QUOTED(word));
    if (name->data) return dw_fail(DW_INVALID, "Invalid metadata value, name argument was given multiple times");
    *name = unquoted((struct slice){word.data + 5, word.n - 5});
  }
  if (!name->data) return dw_fail(DW_INVALID, "Library name was not given");
  const int rc = library_check_name("Library", *name);
  if (rc || (engine.n == 3 && begins_with(engine, "lua"))) return rc;
  return dw_fail(DW_INVALID, "Engine '%.*s' not found", QUOTED(engine));
}

/* ---- sets ------------------------------------------------------------------------------------------ */

static int compare_lengths(struct slice a, struct slice b) {
  return (a.n > b.n) - (a.n < b.n);
}

static int compare_libraries(const void *x, const void *y) {
  const struct slice a = (*(struct library *const *)x)->name, b = (*(struct library *const *)y)->name;
  const int order = memcmp(a.data, b.data, least(a.n, b.n));
  return order ? order : compare_lengths(a, b);
}

static int compare_functions(const void *x, const void *y) {
  const struct slice a = ((const struct function *)x)->name, b = ((const struct function *)y)->name;
  const int order = strncasecmp((const char *)a.data, (const char *)b.data, least(a.n, b.n));
  return order ? order : compare_lengths(a, b);
}

static int sort_and_index(struct library_set *s) {
  qsort((void *)s->libraries, s->count, sizeof(struct library *), compare_libraries);
  for (size_t i = 0; i < s->count; i++) {
    const struct library *l = s->libraries[i];
    if (i && slice_equal(l->name, s->libraries[i - 1]->name))
      return dw_fail(DW_INVALID, "Library '%.*s' already exists", QUOTED(l->name));
    if (buf_append(&s->index, l->sha, SHA_DIGITS)) return DW_NO_MEMORY;
    for (struct slice rest = l->functions; rest.n && function_next(&rest, &s->functions[s->function_count]);)
      s->functions[s->function_count++].library = l;
  }
  qsort(s->functions, s->function_count, sizeof *s->functions, compare_functions);
  for (size_t i = 1; i < s->function_count; i++)
    if (compare_functions(&s->functions[i - 1], &s->functions[i]) == 0)
      return dw_fail(DW_INVALID, "Function %.*s already exists", QUOTED(s->functions[i].name));
  return DW_OK;
}

int library_set_create(struct library *const *libraries, size_t count, struct library_set **out) {
  size_t functions = 0;
  for (size_t i = 0; i < count; i++) functions += libraries[i]->function_count;
  const size_t bytes = count * sizeof(struct library *) + functions * sizeof(struct function);
  struct library_set *s = malloc(sizeof *s + bytes);
  if (!s) return dw_fail_nomem(bytes);
  *s = (struct library_set){.refs = 1, .count = count, .functions = (struct function *)(s + 1)};
  s->libraries = (struct library **)(s->functions + functions);
  for (size_t i = 0; i < count; i++) s->libraries[i] = library_hold(libraries[i]);
  const int rc = sort_and_index(s);
  if (rc)
    library_set_release(s);
  else
    *out = s;
  return rc;
}

struct library_set *library_set_hold(struct library_set *s) {
  if (s) atomic_fetch_add(&s->refs, 1);
  return s;
}

void library_set_release(struct library_set *s) {
  if (!s || atomic_fetch_sub(&s->refs, 1) != 1) return;
  for (size_t i = 0; i < s->count; i++) library_release(s->libraries[i]);
  buf_free(&s->index);
  free(s);
}

const struct library *library_set_find(const struct library_set *s, struct slice name) {
  const struct library *wanted = &(struct library){.name = name};
  struct library *const *found = (struct library *const *)bsearch(
      (const void *)&wanted, (const void *)s->libraries, s->count, sizeof(struct library *), compare_libraries);
  return found ? *found : NULL;
}

const struct function *library_set_find_function(const struct library_set *s, struct slice name) {
  return bsearch(&(struct function){.name = name}, s->functions, s->function_count, sizeof *s->functions,
                 compare_functions);
}
