/* Parses the text of an AWS config or credentials file. Pure: no I/O, no allocation; every span points into that text.
 *
 * A file has sections, "key = value" lines, and comments that begin with # or ;. A key without a value opens a block of
 * lines that are indented further ("s3 =", then "  addressing_style = path").
 */
#ifndef DW_ARCHIVE_BUCKET_S3_AWS_FILE_H
#define DW_ARCHIVE_BUCKET_S3_AWS_FILE_H

#include <stdbool.h>
#include <stddef.h>

struct aws_span {
  const char *at;
  size_t n;
};

struct aws_span aws_span_of(const char *text); /* NULL gives an empty span */
bool aws_span_equal(struct aws_span, struct aws_span);
bool aws_span_is(struct aws_span, const char *text);
bool aws_span_is_any_case(struct aws_span, const char *text);

/* A position in a file. Start with {.file = text}. */
struct aws_line {
  struct aws_span file;
  unsigned number; /* from 1 */
  bool is_header;  /* the line begins a section; `key` is what follows the closing bracket */
  bool is_setting; /* the line has the form "key = value" */
  struct aws_span
      section; /* the text between the brackets; empty before the first header, or without a closing bracket */
  struct aws_span block;             /* the key that opened the enclosing block; empty outside a block */
  struct aws_span key, value;        /* before and after the first '=' or ':'; a line without either is all key */
  size_t next, indent, block_indent; /* private */
};
/* Moves to the next line that is neither blank nor a comment. False at the end. */
bool aws_next_line(struct aws_line *);

/* NAME if `section` is "KIND NAME", else empty. If `kind` is "", the whole section. */
struct aws_span aws_section_name(struct aws_span section, const char *kind);

/* Whether the line sets `key`, in any letter case. A key in a block is written "block.key". */
bool aws_line_sets(const struct aws_line *, const char *key);

/* The last value of `key` in the sections "[KIND NAME]"; empty if there is none. `key` NULL: the section's own text, if
 * the section exists. */
struct aws_span aws_lookup(struct aws_span file, const char *kind, struct aws_span name, const char *key);

#endif
