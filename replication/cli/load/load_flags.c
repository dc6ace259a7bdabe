/* See load_flags.h. */
#include "replication/cli/load/load_flags.h"

#include <iconv.h>
#include <strings.h>

#include "replication/cli/cli.h"
#include "replication/util/values.h"

#define TTL_MAX_MS (1ull << 42) /* about 139 years */

/* Removes the ending from the name if the name has it. */
static bool take_ending(struct slice *name, const char *ending) {
  const size_t n = strlen(ending);
  const bool found = name->n >= n && cell_equal_nocase((struct slice){name->data + name->n - n, n}, cell_of(ending));
  if (found) name->n -= n;
  return found;
}

static struct slice without_compression(const char *file_name) {
  struct slice name = cell_of(file_name);
  if (!take_ending(&name, ".gz") && !take_ending(&name, ".xz")) take_ending(&name, ".zst");
  return name;
}

static void format_of_name(struct slice name, struct load_flags *out) {
  out->format = LOAD_ANY;
  if (take_ending(&name, ".resp")) {
    out->format = LOAD_RESP;
  } else if (take_ending(&name, ".tsv")) {
    const bool as_table = load_chooses_columns(&out->options) || out->options.delimiter;
    out->format = as_table ? LOAD_CSV : LOAD_TSV;
    if (as_table && !out->options.delimiter) out->options.delimiter = '\t';
  } else if (take_ending(&name, ".csv")) {
    out->suggested = LOAD_CSV;
  } else if (take_ending(&name, ".jsonl") || take_ending(&name, ".ndjson")) {
    out->suggested = LOAD_JSONL;
  }
}

static bool parse_format(const char *text, enum load_format *out) {
  for (*out = 0; *out < LOAD_FORMATS; ++*out)
    if (load_format_names[*out] && strcmp(text, load_format_names[*out]) == 0) return true;
  return cli_wrong("load", "--format: '%.100s' is not csv, jsonl, deb822, tsv or resp", text);
}

static bool parse_key(const char *text, struct load_options *o) {
  for (const char *at = text; o->key_count < KEY_COLUMNS_MAX; at++) {
    const size_t n = strcspn(at, ",");
    if (!n) break;
    o->keys[o->key_count++] = (struct slice){(const uint8_t *)at, n};
    at += n;
    if (!*at) return true;
  }
  return cli_wrong("load", "--key: '%.100s' is not a comma-separated list of 1 to %u columns", text, KEY_COLUMNS_MAX);
}

static bool parse_delimiter(const char *text, uint8_t *out) {
  const bool tab = strcasecmp(text, "tab") == 0 || strcmp(text, "\\t") == 0;
  *out = tab ? '\t' : (uint8_t)text[0];
  if (tab || (strlen(text) == 1 && *out < 0x80 && !strchr("\"\r\n", *out))) return true;
  return cli_wrong("load", "--delimiter: '%.100s' is not 'tab' or one ASCII character other than a quote", text);
}

/* Elsewhere a bare number means milliseconds, but Redis users would mean seconds, and lose their keys early. */
static bool parse_ttl(const char *text, uint64_t *ms) {
  if (text[strspn(text, "0123456789. ")] && parse_duration_ms(text, ms) && *ms && *ms <= TTL_MAX_MS) return true;
  return cli_wrong("load", "--ttl: '%.100s' is not a duration with a unit, such as 90s, 12h or 30d", text);
}

static bool parse_encoding(const char *text, const char **charset) {
  if (strcasecmp(text, "binary") == 0) return true;
  *charset = text;
  const iconv_t converter = iconv_open("UTF-8", text);
  if ((intptr_t)converter != -1) iconv_close(converter);
  if ((intptr_t)converter != -1 && *text) return true;
  return cli_wrong("load", "--encoding: '%.100s' is not 'binary' or an encoding that iconv --list names", text);
}

bool load_flags_parse(const struct load_flag_texts *t, const char *file_name, struct load_flags *out) {
  struct load_options *o = &out->options;
  *out = (struct load_flags){.options = {.value = cell_of(t->value ? t->value : ""),
                                         .hash = t->hash,
                                         .prefix = cell_of(t->prefix ? t->prefix : ""),
                                         .has_encoding = t->encoding != NULL,
                                         .allow_duplicates = t->allow_duplicates}};
  if (t->header || t->no_header) o->header = t->header ? HEADER_PRESENT : HEADER_ABSENT;
  bool good = !t->key || parse_key(t->key, o);
  good &= !t->delimiter || parse_delimiter(t->delimiter, &o->delimiter);
  good &= !t->ttl || parse_ttl(t->ttl, &o->ttl_ms);
  good &= !t->encoding || parse_encoding(t->encoding, &out->charset);
  if (t->skip_lines && !parse_number(t->skip_lines, 0, UINT64_MAX, &o->skip_lines))
    good = cli_wrong("load", "--skip-lines: '%.100s' is not a number", t->skip_lines);
  if (t->value && !*t->value) good = cli_wrong("load", "--value needs the name or the number of a column");
  if (t->value && t->hash) good = cli_wrong("load", "--value and --hash cannot be used together");
  if (t->header && t->no_header) good = cli_wrong("load", "--header and --no-header cannot be used together");
  struct slice name = without_compression(file_name);
  out->is_dump = take_ending(&(struct slice){name.data, name.n}, ".rdb");
  if (t->format) return parse_format(t->format, &out->format) && good;
  format_of_name(name, out);
  return good;
}
