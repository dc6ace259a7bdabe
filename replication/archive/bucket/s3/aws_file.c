/* See aws_file.h. */
#include "replication/archive/bucket/s3/aws_file.h"

#include <string.h>
#include <strings.h>

struct aws_span aws_span_of(const char *text) {
  return (struct aws_span){text, text ? strlen(text) : 0};
}

bool aws_span_equal(struct aws_span a, struct aws_span b) {
  return a.n == b.n && (!a.n || memcmp(a.at, b.at, a.n) == 0);
}

bool aws_span_is(struct aws_span s, const char *text) {
  return aws_span_equal(s, aws_span_of(text));
}

bool aws_span_is_any_case(struct aws_span s, const char *text) {
  return s.n == strlen(text) && (!s.n || strncasecmp(s.at, text, s.n) == 0);
}

static bool is_blank(char c) {
  return c == ' ' || c == '\t' || c == '\r';
}

static struct aws_span trimmed(const char *from, const char *to) {
  while (from < to && is_blank(*from)) from++;
  while (to > from && is_blank(to[-1])) to--;
  return (struct aws_span){from, (size_t)(to - from)};
}

static void parse_header(struct aws_line *l, struct aws_span text) {
  const char *close = memchr(text.at, ']', text.n), *end = text.at + text.n;
  l->section = trimmed(text.at + 1, close ? close : text.at + 1);
  l->key = trimmed(close ? close + 1 : end, end);
  l->value.n = l->block.n = 0;
  l->is_setting = false;
}

static void parse_setting(struct aws_line *l, struct aws_span text, size_t indent) {
  const char *delimiter = text.at, *end = text.at + text.n;
  if (l->is_setting && !l->block.n && !l->value.n) l->block = l->key, l->block_indent = l->indent;
  if (indent <= l->block_indent) l->block.n = 0;
  while (delimiter < end && *delimiter != '=' && *delimiter != ':') delimiter++;
  l->is_setting = delimiter < end && *delimiter == '=';
  l->key = trimmed(text.at, delimiter);
  l->value = trimmed(delimiter + (delimiter < end), end);
  l->indent = indent;
}

bool aws_next_line(struct aws_line *l) {
  /* Editors on Windows write a byte order mark. */
  if (!l->next && l->file.n >= 3 && memcmp(l->file.at, "\xef\xbb\xbf", 3) == 0) l->next = 3;
  while (l->next < l->file.n) {
    const char *start = l->file.at + l->next, *newline = memchr(start, '\n', l->file.n - l->next);
    const size_t n = newline ? (size_t)(newline - start) : l->file.n - l->next;
    const struct aws_span text = trimmed(start, start + n);
    l->next += n + 1, l->number++;
    if (!text.n || text.at[0] == '#' || text.at[0] == ';') continue;
    l->is_header = text.at[0] == '[';
    if (l->is_header)
      parse_header(l, text);
    else
      parse_setting(l, text, (size_t)(text.at - start));
    return true;
  }
  return false;
}

struct aws_span aws_section_name(struct aws_span section, const char *kind) {
  const size_t k = strlen(kind);
  if (!k) return section;
  if (section.n <= k || memcmp(section.at, kind, k) != 0 || !is_blank(section.at[k])) return (struct aws_span){0};
  return trimmed(section.at + k, section.at + section.n);
}

bool aws_line_sets(const struct aws_line *l, const char *key) {
  if (l->block.n) {
    if (strlen(key) <= l->block.n || strncasecmp(key, l->block.at, l->block.n) != 0 || key[l->block.n] != '.')
      return false;
    key += l->block.n + 1;
  }
  return l->is_setting && aws_span_is_any_case(l->key, key);
}

struct aws_span aws_lookup(struct aws_span file, const char *kind, struct aws_span name, const char *key) {
  struct aws_span found = {0};
  for (struct aws_line l = {.file = file}; name.n && aws_next_line(&l);) {
    if (!aws_span_equal(aws_section_name(l.section, kind), name)) continue;
    if (!key) return l.section;
    if (aws_line_sets(&l, key)) found = l.value;
  }
  return found;
}
