/* See top_screen.h. All text goes through put(), which replaces control characters and truncates long lines. */
#include "replication/cli/status/top_screen.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "replication/cli/status/verdict.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"

#define WIDE_COLUMNS 76u /* narrower screens get fewer table columns */

/* ---- the view ------------------------------------------------------------------------------------ */

/* Returns the rate of a counter, or FIELD_UNKNOWN if the counter is missing or has decreased. */
static double per_second(const struct top_view *v, const cJSON *now, const cJSON *before, const char *name) {
  const double a = field_number(before, name), b = field_number(now, name);
  return a < 0 || b < a || v->now_ms <= v->before_ms ? FIELD_UNKNOWN
                                                     : (b - a) * 1000 / (double)(v->now_ms - v->before_ms);
}

static double rate(const struct top_view *v, const char *name) {
  return per_second(v, v->now, v->before, name);
}

/* Uses the LSN, because followers do not count commits. */
static double commit_rate(const struct top_view *v) {
  return rate(v, "applied_lsn");
}

void top_view_update(struct top_view *v, cJSON *status, uint64_t now_ms) {
  const bool same_process = !v->error[0] && field_number(status, "pid") == field_number(v->now, "pid") &&
                            field_is(status, "node_id", field_text(v->now, "node_id"));
  cJSON_Delete(v->before);
  if (!same_process) cJSON_Delete(v->now);
  v->before = same_process ? v->now : NULL;
  v->before_ms = v->now_ms;
  v->now = status;
  v->now_ms = now_ms;
  v->error[0] = '\0';
  if (commit_rate(v) < 0) return;
  if (v->history_count == TOP_HISTORY) memmove(v->history, v->history + 1, --v->history_count * sizeof *v->history);
  v->history[v->history_count++] = commit_rate(v);
}

void top_view_set_error(struct top_view *v, const char *why) {
  text_clean(v->error, sizeof v->error, *why ? why : "no response");
}

void top_view_free(struct top_view *v) {
  cJSON_Delete(v->now);
  cJSON_Delete(v->before);
  v->now = v->before = NULL;
}

/* ---- lines --------------------------------------------------------------------------------------- */

struct pen {
  FILE *f;
  const struct top_screen *screen;
  unsigned row, column;
};

static size_t character_bytes(const char *text) {
  size_t n = 1;
  while (((unsigned char)text[n] & 0xc0) == 0x80) n++;
  return n;
}

/* Characters above U+07FF may be two columns wide, so they count as two: truncating a line early is harmless. The
 * bars of the plot are known to be narrow. */
static unsigned character_columns(const char *text, size_t bytes) {
  return bytes >= 3 && strncmp(text, "\xe2\x96", 2) != 0 ? 2 : 1;
}

static void put(struct pen *p, const char *colour, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
static void put(struct pen *p, const char *colour, const char *fmt, ...) {
  char text[2 * SENTENCES_BYTES];
  va_list ap;
  if (p->row >= p->screen->rows) return;
  va_start(ap, fmt);
  vsnprintf(text, sizeof text, fmt, ap);
  va_end(ap);
  text_printable(text);
  if (colour && p->screen->colour) fputs(colour, p->f);
  for (const char *at = text; *at; at += character_bytes(at)) {
    const size_t bytes = character_bytes(at);
    const bool shown = bytes == 1 || p->screen->utf8;
    p->column += shown ? character_columns(at, bytes) : 1;
    if (p->column > p->screen->columns) break;
    fwrite(shown ? at : "?", 1, shown ? bytes : 1, p->f);
  }
  if (colour && p->screen->colour) fputs(COLOUR_OFF, p->f);
}

/* Each line is erased before it is written, because erasing after a full line would delete its last character. The
 * last row gets no newline, which would scroll the screen. */
static void next_line(struct pen *p) {
  p->column = 0;
  if (p->row >= p->screen->rows) return;
  p->row++;
  if (!p->screen->terminal)
    fputc('\n', p->f);
  else if (p->row < p->screen->rows)
    fputs("\n\033[K", p->f);
}

static void put_wrapped(struct pen *p, unsigned indent, const char *text) {
  for (bool first = true; *text && p->row < p->screen->rows; first = false) {
    const size_t word = strcspn(text, " ");
    if (!first && p->column + 1 + word > p->screen->columns) {
      next_line(p);
      put(p, NULL, "%*s", (int)indent, "");
    } else if (!first) {
      put(p, NULL, " ");
    }
    put(p, NULL, "%.*s", (int)(word < SENTENCES_BYTES ? word : SENTENCES_BYTES), text);
    text += word + strspn(text + word, " ");
  }
  next_line(p);
}

static struct words words_count(double n) {
  struct words w = {"-"};
  if (n >= 0)
    snprintf(w.text, sizeof w.text,
             n < 1e5   ? "%.0f"
             : n < 1e7 ? "%.0f k"
                       : "%.1f M",
             n < 1e5   ? n
             : n < 1e7 ? n / 1e3
                       : n / 1e6);
  return w;
}

static struct words words_us(const char *before, double us) {
  struct words w = {"-"};
  if (us >= 0)
    snprintf(w.text, sizeof w.text,
             us < 999.5     ? "%s%.3g us"
             : us < 999.5e3 ? "%s%.3g ms"
                            : "%s%.3g s",
             before,
             us < 999.5     ? us
             : us < 999.5e3 ? us / 1e3
                            : us / 1e6);
  return w;
}

/* ---- the parts ----------------------------------------------------------------------------------- */

static void draw_head(struct pen *p, const struct top_view *v) {
  const cJSON *s = v->now;
  put(p, COLOUR_BOLD, "%s", v->address);
  if (s) {
    put(p, NULL, "  %s %s", field_text(s, "role"), field_node_label(s, field_text(s, "node_id")));
    if (*field_text(s, "region")) put(p, NULL, " (%s)", field_text(s, "region"));
    put(p, NULL, "  %s", field_text(s, "mode"));
    if (!field_is(s, "mode", "async")) put(p, NULL, " (acks %.0f, %s)", field_number(s, "acks"), field_text(s, "ack"));
    if (field_number(s, "uptime_ms") >= 0) put(p, NULL, "  up %s", words_time(field_number(s, "uptime_ms")).text);
  }
  if (p->screen->terminal && p->column + 8 <= p->screen->columns)
    put(p, NULL, "%*s", (int)(p->screen->columns - p->column), "q: quit");
  next_line(p);
}

static void draw_plot(struct pen *p, const struct top_view *v) {
  static const char *const bars[] = {"▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"};
  static const char *const plain[] = {"_", ".", ":", "-", "=", "+", "*", "#"};
  const size_t room = p->screen->columns > p->column ? p->screen->columns - p->column : 0;
  const size_t from = v->history_count > room ? v->history_count - room : 0;
  double most = 1;
  for (size_t i = from; i < v->history_count; i++) most = v->history[i] > most ? v->history[i] : most;
  for (size_t i = from; i < v->history_count; i++)
    put(p, NULL, "%s", (p->screen->utf8 ? bars : plain)[(size_t)(v->history[i] / most * 7.49 + 0.5)]);
}

static void draw_rates(struct pen *p, const struct top_view *v) {
  const cJSON *s = v->now, *disk = field_object(s, "disk"), *clients = field_object(s, "clients");
  const double bytes = rate(v, "stored_bytes");
  put(p, NULL, "commits  %7s/s  ", words_count(commit_rate(v)).text);
  draw_plot(p, v);
  next_line(p);
  put(p, NULL, "log      %7s/s  %s syncs/s, commit LSN %.0f, %s on disk", bytes < 0 ? "-" : words_bytes(bytes).text,
      words_count(rate(v, "syncs")).text, field_number(s, "commit_lsn"),
      words_bytes(field_number(s, "log_bytes")).text);
  next_line(p);
  put(p, NULL, "keys     %9s", words_count(field_number(s, "approximate_keys")).text);
  if (clients) put(p, NULL, "  clients %.0f", field_number(clients, "connected"));
  if (field_number(s, "resident_bytes") >= 0)
    put(p, NULL, ", memory %s", words_bytes(field_number(s, "resident_bytes")).text);
  if (disk) put(p, NULL, ", disk %s left", words_bytes(field_number(disk, "left_bytes")).text);
  if (field_number(disk, "full_in_ms") >= 0)
    put(p, NULL, ", full in %s", words_time(field_number(disk, "full_in_ms")).text);
  next_line(p);
  if (field_is(s, "role", "primary")) return;
  put(p, NULL, "follows  %s: %s, its data is %s old", *field_text(s, "primary") ? field_text(s, "primary") : "nobody",
      field_text(s, "primary_state"), words_time(field_number(s, "staleness_ms")).text);
  next_line(p);
}

/* Returns the bound of the first cumulative bucket that holds at least `calls` of the interval's calls. */
static struct words quantile(const cJSON *bounds, const cJSON *now, const cJSON *before, double calls) {
  const cJSON *a = field_list(before, "buckets"), *b = field_list(now, "buckets");
  double bound = FIELD_UNKNOWN;
  if (!bounds || !a || !b || calls <= 0) return words_us("", FIELD_UNKNOWN);
  for (bounds = bounds->child, a = a->child, b = b->child; bounds && a && b;
       bounds = bounds->next, a = a->next, b = b->next) {
    bound = bounds->valuedouble;
    if (b->valuedouble - a->valuedouble >= calls) return words_us("<", bound);
  }
  return words_us(">", bound);
}

static void draw_latency(struct pen *p, const struct top_view *v) {
  static const char *const kinds[] = {"commit", "sync", "apply", "read"};
  const cJSON *all = field_object(v->now, "latency"), *bounds = field_list(all, "bounds_us");
  if (!all) return;
  next_line(p);
  put(p, COLOUR_BOLD, "%-8s %9s %9s %9s %9s", "LATENCY", "CALLS/S", "MEAN", "P50", "P99");
  next_line(p);
  for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
    const cJSON *now = field_object(all, kinds[i]),
                *before = field_object(field_object(v->before, "latency"), kinds[i]);
    const double per_s = per_second(v, now, before, "count"), us_per_s = per_second(v, now, before, "sum_us");
    const double calls = per_s > 0 ? field_number(now, "count") - field_number(before, "count") : 0;
    put(p, NULL, "%-8s %9s %9s %9s %9s", kinds[i], words_count(per_s).text,
        words_us("", per_s > 0 ? us_per_s / per_s : FIELD_UNKNOWN).text,
        quantile(bounds, now, before, calls * 0.5).text, quantile(bounds, now, before, calls * 0.99).text);
    next_line(p);
  }
}

static void draw_follower(struct pen *p, const struct top_view *v, const cJSON *one, int name_columns) {
  const cJSON *before = field_find(v->before, "followers", "node_id", field_text(one, "node_id"));
  const char *why = *field_text(one, "behind_text") ? field_text(one, "behind_text") : field_text(one, "error");
  put(p, NULL, "%-*s ", name_columns, field_node_label(v->now, field_id(one, "node_id")));
  put(p, field_is(one, "state", "streaming") ? NULL : level_colour(FINDING_WARNING), "%-13.13s",
      field_text(one, "state"));
  put(p, NULL, " %9s %9s", words_time(field_number(one, "lag_ms")).text,
      words_count(field_number(one, "lag_lsns")).text);
  if (p->screen->columns >= WIDE_COLUMNS)
    put(p, NULL, " %9s %9s  %s", words_bytes(field_number(one, "lag_bytes")).text,
        words_count(per_second(v, one, before, "applied_lsn")).text, field_text(one, "region"));
  next_line(p);
  if (!*why) return;
  put(p, NULL, "  ");
  put_wrapped(p, 2, why);
}

static void draw_followers(struct pen *p, const struct top_view *v) {
  const cJSON *one, *list = field_list(v->now, "followers");
  size_t name_columns = 8;
  if (!list || !list->child) return;
  cJSON_ArrayForEach(one, list) {
    const size_t length = strlen(field_node_label(v->now, field_id(one, "node_id")));
    if (length > name_columns) name_columns = length;
  }
  next_line(p);
  put(p, COLOUR_BOLD, "%-*s %-13s %9s %9s", (int)name_columns, "FOLLOWER", "STATE", "LAG", "LSNS");
  if (p->screen->columns >= WIDE_COLUMNS) put(p, COLOUR_BOLD, " %9s %9s  %s", "BYTES", "APPLIES/S", "REGION");
  next_line(p);
  for (one = list->child; one && p->row < p->screen->rows; one = one->next) draw_follower(p, v, one, (int)name_columns);
}

static void draw_findings(struct pen *p, const struct findings *all) {
  if (all->count) next_line(p);
  for (size_t i = 0; i < all->count; i++) {
    const struct finding *f = &all->at[i];
    put(p, f->level == FINDING_NOTE ? NULL : level_colour(f->level), "%-9s", finding_word(f));
    put_wrapped(p, 9, f->what);
    put(p, NULL, "%9s", "");
    put_wrapped(p, 9, f->advice);
  }
}

static void draw_verdict(struct pen *p, enum finding_level level, const char *text) {
  put(p, level_colour(level), "%s", level_word(level));
  put(p, NULL, ": ");
  put_wrapped(p, 2, text);
}

/* Hides the old figures, which could be mistaken for current ones. */
static void draw_silence(struct pen *p, const struct top_view *v, uint64_t now_ms) {
  char text[SENTENCES_BYTES] = "";
  if (v->now)
    sentences_add(text, "The node has not responded for %s", words_time((double)(now_ms - v->now_ms)).text);
  else
    sentences_add(text, "The node does not respond");
  sentences_add(text, "%s", v->error);
  sentences_add(text, "Retrying");
  draw_verdict(p, FINDING_CRITICAL, text);
}

static void draw_node(struct pen *p, const struct top_view *v) {
  struct findings *all = findings_new("");
  struct verdict verdict = {FINDING_WARNING, "Out of memory while evaluating the node's health."};
  if (all) {
    findings_of_node(all, v->now, NULL);
    findings_node_verdict(all, v->now, &verdict);
  }
  draw_verdict(p, verdict.level, verdict.summary);
  next_line(p);
  draw_rates(p, v);
  draw_latency(p, v);
  draw_followers(p, v);
  if (all) draw_findings(p, all);
  free(all);
}

void top_draw(FILE *f, const struct top_view *v, const struct top_screen *screen, uint64_t now_ms) {
  struct pen p = {.f = f, .screen = screen};
  if (screen->terminal) fputs("\033[H\033[K", f);
  draw_head(&p, v);
  if (v->error[0])
    draw_silence(&p, v, now_ms);
  else if (v->now)
    draw_node(&p, v);
  if (!screen->terminal)
    fputc('\n', f);
  else if (p.row < screen->rows)
    fputs("\033[J", f);
}
