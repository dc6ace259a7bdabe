/* Reads the planner's CSV file as spreadsheets save it. UTF-16 and byte-order marks are already converted. */
#include <ctype.h>
#include <iconv.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "replication/cli/plan/plan.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

#define COLUMNS 64
#define CELL_BYTES 256
#define ROWS_ABOVE_HEADER 100
#define WRONG(r, format, ...) dw_fail(DW_INVALID, "line %u: " format, (r)->line, __VA_ARGS__)

enum column { FROM, TO, ROUND_TRIP, RISK, PERMITTED, KINDS };
static const char *const titles[KINDS] = {" from site sitea ", " to siteb ", " rttms rtt roundtripms roundtrip ",
                                          " risk ", " permitted allowed "};

struct reader {
  const char *at, *end;
  char separator;
  unsigned line, lines_read; /* `line` is where the current row begins */
  bool open_quote, percent;  /* percent: the title of the risk column has a % */
  int cells;                 /* up to the last one that is not empty */
  char cell[COLUMNS + 1][CELL_BYTES];
  int column[KINDS], columns;
  unsigned named_at[PLAN_SITES], permitted_at[PLAN_SITES], pair_at[PLAN_SITES][PLAN_SITES]; /* lines, or 0 */
};

/* Converts a cell that is not UTF-8 from Windows-1252, and trims and merges its spaces, including no-break ones. */
static void clean_cell(char *cell) {
  char text[CELL_BYTES] = "", *in = cell, *out = text;
  size_t in_left = strlen(cell), out_left = sizeof text - 1, n = 0;
  if (text_is_foreign(cell, in_left)) {
    const iconv_t converter = iconv_open("UTF-8", "WINDOWS-1252");
    if ((intptr_t)converter != -1 && iconv(converter, &in, &in_left, &out, &out_left) == 0)
      memcpy(cell, text, sizeof text);
    if ((intptr_t)converter != -1) iconv_close(converter);
  }
  for (const char *p = cell; *p;) {
    const size_t space = *p == ' ' ? 1 : !strncmp(p, "\xc2\xa0", 2) ? 2 : !strncmp(p, "\xe2\x80\xaf", 3) ? 3 : 0;
    if (!space) cell[n++] = *p++;
    p += space;
    if (space && n && cell[n - 1] != ' ') cell[n++] = ' ';
  }
  cell[n && cell[n - 1] == ' ' ? n - 1 : n] = '\0';
}

/* Returns whether the row has another cell. A long cell is truncated, and is then too long for a name or a number. */
static bool read_cell(struct reader *r, char *cell) {
  size_t n = 0;
  char c = '\n';
  for (r->open_quote = false; r->at < r->end; c = '\n') {
    c = *r->at++;
    if (c == '\r' && r->at < r->end && *r->at == '\n') r->at++;
    if (c == '\r' || c == '\n') r->lines_read++;
    if (!r->open_quote && (c == r->separator || c == '\r' || c == '\n')) break;
    if (c == '"' && r->open_quote && r->at < r->end && *r->at == '"') {
      r->at++;
    } else if (c == '"' && (r->open_quote || !n)) {
      r->open_quote = !r->open_quote;
      continue;
    }
    if (isspace((unsigned char)c)) c = ' ';
    if (n < CELL_BYTES - 1 && (n || c != ' ')) cell[n++] = (char)(c ? c : '\1'); /* a NUL must not end the text */
  }
  cell[n] = '\0';
  if (n) clean_cell(cell);
  return c == r->separator;
}

static bool read_row(struct reader *r) {
  if (r->at == r->end) return false;
  r->line = r->lines_read + 1;
  r->cells = 0;
  for (int i = 0, more = true; more; i += i < COLUMNS) {
    more = read_cell(r, r->cell[i]);
    if (r->cell[i][0]) r->cells = i + 1;
  }
  return true;
}

/* Returns the kind of column with this title, or KINDS. Only letters and digits count, so "RTT (ms)" is rtt_ms. */
static int column_kind(const char *title) {
  char word[CELL_BYTES + 2] = " ";
  size_t n = 1;
  for (; *title; title++)
    if (isalnum((unsigned char)*title)) word[n++] = (char)tolower((unsigned char)*title);
  word[n] = ' ';
  int kind = 0;
  while (kind < KINDS && !strstr(titles[kind], word)) kind++;
  return kind;
}

/* Tries each separator until a row has the required titles. This also skips a title or a sep= line above it. */
static bool find_header(struct reader *r, const char *text, size_t n) {
  for (const char *separator = ",;\t|"; *separator; separator++) {
    *r = (struct reader){.at = text, .end = text + n, .separator = *separator};
    for (int row = 0; row <= ROWS_ABOVE_HEADER && read_row(r); row++) {
      for (int kind = 0; kind < KINDS; kind++) r->column[kind] = -1;
      for (int i = 0, kind; i < r->cells && i < COLUMNS; i++)
        if ((kind = column_kind(r->cell[i])) < KINDS) r->column[kind] = i;
      if (r->column[FROM] >= 0 && r->column[TO] >= 0 && r->column[ROUND_TRIP] >= 0) return true;
    }
  }
  return false;
}

static const char *value(const struct reader *r, enum column kind) {
  return r->column[kind] >= 0 && r->column[kind] < r->cells ? r->cell[r->column[kind]] : "";
}

/* Parses a number with a decimal point or comma. Returns the unit that follows it, or NULL. */
static const char *parse_decimal(const char *text, double *out) {
  char copy[32], *end;
  const size_t n = strspn(text, "0123456789.,eE+-");
  if (!n || n >= sizeof copy || *text == '-') return NULL;
  for (size_t i = 0; i < n; i++) copy[i] = (char)(text[i] == ',' ? '.' : text[i]);
  copy[n] = '\0';
  *out = strtod(copy, &end);
  return *end || isinf(*out) ? NULL : text + n + (text[n] == ' ');
}

bool plan_parse_ms(const char *text, double *ms) {
  const char *unit = parse_decimal(text, ms);
  if (unit && strcasecmp(unit, "us") == 0) *ms /= 1000;
  return unit && (!*unit || strcasecmp(unit, "ms") == 0 || strcasecmp(unit, "us") == 0) && *ms < 1000;
}

static int parse_pair(const struct reader *r, double *ms, double *risk) {
  const char *time = value(r, ROUND_TRIP), *share = value(r, RISK);
  if (*time && (!plan_parse_ms(time, ms) || *ms == 0))
    return WRONG(r,
                 "the round trip '%.40s' is not a number of milliseconds above 0 and below 1000; leave the cell "
                 "empty if it is unknown",
                 time);
  if (*time > '0' && time[1] == (r->separator == ';' ? '.' : ',') && strspn(time + 2, "0123456789") == 3)
    return WRONG(r, "the round trip '%.40s' may have a thousands separator; write it with two decimals", time);
  if (!*share) return DW_OK;
  const char *unit = parse_decimal(share, risk);
  if (unit && (*unit || r->percent)) *risk /= 100;
  if (unit && (!*unit || strcmp(unit, "%") == 0) && *risk <= 1) return DW_OK;
  return WRONG(r, "the risk '%.40s' is neither a number from 0 to 1 nor a percentage such as 2%%", share);
}

static int find_site(struct reader *r, struct plan *p, const char *name, int *site) {
  for (*site = 0; *site < p->sites; ++*site)
    if (strcasecmp(p->site[*site].name, name) == 0) return DW_OK;
  if (!*name || strlen(name) >= PLAN_NAME_BYTES || !text_is_utf8(name, strlen(name)))
    return WRONG(r, "the site name '%.40s' must be 1 to %d bytes of text without control characters", name,
                 PLAN_NAME_BYTES - 1);
  for (int i = 0; i < p->sites; i++) /* one city under two names would count as two independent sites */
    if (plan_names_look_alike(p->site[i].name, name))
      return WRONG(r, "'%s' looks like '%s' in line %u; spell one site the same way, or name two sites differently",
                   name, p->site[i].name, r->named_at[i]);
  if (plan_add_site(p, name) < 0) return WRONG(r, "the file has more than %d sites", PLAN_SITES);
  r->named_at[*site] = r->line;
  return DW_OK;
}

static int take_site(struct reader *r, struct plan *p, int site) {
  static const char *const words[] = {"no", "yes", "n", "y", "false", "true", "0", "1"};
  const char *name = p->site[site].name, *text = value(r, PERMITTED);
  if (*value(r, ROUND_TRIP) || *value(r, RISK) || !*text)
    return WRONG(r, "the row of '%s' needs either a second site in `to`, or only yes or no in `permitted`", name);
  size_t i = 0;
  while (strcasecmp(text, words[i]) != 0)
    if (++i == sizeof words / sizeof *words) return WRONG(r, "`permitted` must be yes or no, not '%.40s'", text);
  if (r->permitted_at[site] && p->site[site].data != i % 2)
    return WRONG(r, "line %u says the opposite about '%s'", r->permitted_at[site], name);
  r->permitted_at[site] = r->line;
  p->site[site].data = i % 2;
  return DW_OK;
}

static int take_row(struct reader *r, struct plan *p) {
  double ms = PLAN_UNKNOWN, risk = PLAN_UNKNOWN;
  int a, b, rc;
  if (r->open_quote) return WRONG(r, "%s", "a quoted cell has no closing quote");
  if (!r->cells || r->cell[0][0] == '#') return DW_OK;
  if (r->cells > r->columns)
    return WRONG(r, "the row has more cells than the header; quote cells with '%c'", r->separator);
  if ((rc = find_site(r, p, value(r, FROM), &a))) return rc;
  if (!*value(r, TO)) return take_site(r, p, a);
  if ((rc = find_site(r, p, value(r, TO), &b)) || (rc = parse_pair(r, &ms, &risk))) return rc;
  if (a == b) return WRONG(r, "`from` and `to` are the same site, '%s'", p->site[a].name);
  if (*value(r, PERMITTED)) return WRONG(r, "%s", "`permitted` belongs in a row with one site, where `to` is empty");
  if (r->pair_at[a][b] && (p->round_trip[a][b] != ms || p->risk[a][b] != risk))
    return WRONG(r, "line %u has other values for '%s' and '%s'", r->pair_at[a][b], p->site[a].name, p->site[b].name);
  r->pair_at[a][b] = r->pair_at[b][a] = r->line;
  p->round_trip[a][b] = p->round_trip[b][a] = ms;
  p->risk[a][b] = p->risk[b][a] = risk;
  return DW_OK;
}

int plan_read_csv(struct plan *p, const char *text, size_t n) {
  struct reader reader, *r = &reader;
  if (!n || !find_header(r, text, n))
    return dw_fail(DW_INVALID, "no header row with the columns from, to and rtt_ms; see docs/operations/planning.md");
  if ((r->columns = r->cells) > COLUMNS) return WRONG(r, "the header has more than %d columns", COLUMNS);
  for (int i = 0; i < r->columns; i++) {
    const int kind = column_kind(r->cell[i]);
    if (kind < KINDS && r->column[kind] != i) return WRONG(r, "the column '%.40s' appears twice", r->cell[i]);
    if (kind == KINDS && !p->ignored[0] && strncasecmp(r->cell[i], "note", 4) != 0)
      text_clean(p->ignored, sizeof p->ignored, r->cell[i]);
  }
  r->percent = strchr(value(r, RISK), '%') != NULL;
  int rc = DW_OK, stated = 0;
  while (rc == DW_OK && read_row(r)) rc = take_row(r, p);
  /* An omitted site means "yes" in a list of exceptions and "no" in a list of permissions, so it is not guessed. */
  for (int i = 0; i < p->sites; i++) stated += r->permitted_at[i] != 0;
  for (int i = 0; rc == DW_OK && stated && i < p->sites; i++)
    if (!r->permitted_at[i])
      rc = dw_fail(DW_INVALID,
                   "line %u: no row says whether '%s' is permitted to hold data; say it for all sites or for none",
                   r->named_at[i], p->site[i].name);
  return rc;
}
