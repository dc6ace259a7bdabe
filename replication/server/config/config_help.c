/* Prints the daemons' --help text from the option table and the default values. */
#include "replication/server/config/config_help.h"

#include <string.h>

#include "replication/server/text/text_wrap.h"

#define HELP_COLUMN 27

void option_show(const struct option *o, uint64_t v, char *out, size_t cap) {
  static const struct {
    const char *unit;
    uint64_t factor;
  } sizes[] = {{"GiB", 1u << 30}, {"MiB", 1u << 20}, {"KiB", 1u << 10}},
    times[] = {{"d", 86400000}, {"h", 3600000}, {"m", 60000}, {"s", 1000}};
  snprintf(out, cap, "%llu%s", (unsigned long long)v, o->type == OPTION_TIME ? "ms" : "");
  for (size_t i = 0; o->type == OPTION_SIZE && v && i < 3; i++)
    if (v % sizes[i].factor == 0) {
      snprintf(out, cap, "%llu%s", (unsigned long long)(v / sizes[i].factor), sizes[i].unit);
      return;
    }
  for (size_t i = 0; o->type == OPTION_TIME && v && i < 4; i++)
    if (v % times[i].factor == 0) {
      snprintf(out, cap, "%llu%s", (unsigned long long)(v / times[i].factor), times[i].unit);
      return;
    }
}

static void show_amount(const struct option *o, uint64_t v, char *out, size_t cap) {
  if (o->type == OPTION_NUMBER || !v)
    snprintf(out, cap, "%lld", o->min < 0 ? (long long)(int32_t)v : (long long)v);
  else
    option_show(o, v, out, cap);
}

static void amount_facts(const struct option *o, uint64_t usual, struct option_facts *facts) {
  char low[32], high[32];
  if (usual || o->min <= 0) show_amount(o, usual, facts->usual, sizeof facts->usual);
  show_amount(o, (uint64_t)o->min, low, sizeof low);
  show_amount(o, o->max, high, sizeof high);
  if (o->max < (o->type == OPTION_SIZE ? 1ull << 40 : UINT64_MAX)) /* larger maximums are not worth showing */
    snprintf(facts->range, sizeof facts->range, "%s to %s", low, high);
  else
    snprintf(facts->range, sizeof facts->range, "%s or more", low);
}

static uint64_t default_of(const struct option *o) {
  if (o->kinds == DAEMON_ROUTER || o->type <= OPTION_ADDRESS) return o->usual;
  struct config c;
  config_init(&c, DAEMON_PRIMARY); /* a follower has the same defaults */
  return option_number(&c, o);
}

struct option_facts option_facts(const struct option *o) {
  struct option_facts facts = {.setting = option_is_setting(o)};
  const uint64_t usual = default_of(o);
  if (o->type == OPTION_NUMBER || o->type == OPTION_SIZE || o->type == OPTION_TIME) amount_facts(o, usual, &facts);
  if (o->type == OPTION_FLAG && facts.setting) snprintf(facts.usual, sizeof facts.usual, "no");
  for (const struct option_word *w = o->words; w && w->word; w++) {
    const size_t n = strlen(facts.words);
    snprintf(facts.words + n, sizeof facts.words - n, "%s%s", n ? "|" : "", w->word);
    if (w->value == usual) snprintf(facts.usual, sizeof facts.usual, "%s", w->word);
  }
  return facts;
}

const char *config_exit_code(size_t i) {
  static const char *const meanings[] = {
      [EXIT_OK] = "the node was asked to stop and shut down cleanly",
      [EXIT_RUNTIME] = "an error occurred while the node was running",
      [EXIT_CONFIG] = "an option, the configuration file or the data directory path is invalid",
      [EXIT_LOCKED] = "another process has the data directory open",
      [EXIT_BAD_DATA] = "the data is corrupt, diverged, from another cluster or in a newer format",
      [EXIT_BIND] = "a listening address is already in use or cannot be bound"};
  return i < sizeof meanings / sizeof *meanings ? meanings[i] : NULL;
}

static void help_option(FILE *f, const struct option *o) {
  const struct option_facts facts = option_facts(o);
  char name[64], words[sizeof facts.words + 16] = "", usual[sizeof facts.usual + 16] = "", text[800];
  snprintf(name, sizeof name, "--%s", o->name);
  if (facts.words[0]) snprintf(words, sizeof words, " Values: %s.", facts.words);
  if (facts.usual[0] && o->arg) snprintf(usual, sizeof usual, " Default: %s.", facts.usual);
  snprintf(text, sizeof text, "%s%s%s%s", o->help, words, usual, o->live ? " Can be changed without a restart." : "");
  text_wrap_entry(f, name, o->arg, HELP_COLUMN, text);
}

void config_help_options(FILE *f, struct option_list list, enum daemon_kind kind) {
  for (const struct option *o = list.at; o < list.at + list.count; o++) {
    if (o->group) fprintf(f, "\n%s\n", o->group);
    if (o->kinds & kind) help_option(f, o);
  }
}

void config_help(FILE *f, enum daemon_kind kind) {
  fprintf(f,
          kind == DAEMON_PRIMARY ? "usage: %s --data DIR --listen HOST:PORT [options]\n\nRuns a primary node, "
                                   "which accepts writes and sends its log to followers.\n"
                                 : "usage: %s --data DIR --primary HOST:PORT [options]\n\nRuns a follower node, "
                                   "which replicates the primary's log and serves reads.\n",
          config_program(kind));
  config_help_options(f, NODE_OPTIONS, kind);
  fputc('\n', f);
  text_wrap(
      f, "", "",
      "To change an option without a restart, use `dabbawal config`, or edit the --config file and send SIGHUP. This "
      "works only for options whose description says so.\n"
      "Write an address as HOST:PORT, :PORT or PORT. The default host is 127.0.0.1. *:PORT listens on every interface, "
      "and port 0 selects any free port.\n"
      "Sizes accept the units kB, MB, GB and TB (also K, KiB and so on), which are all powers of 1024. Times accept "
      "us, ms, s, min (or m), h and d. Units are case-insensitive. A time without a unit is in milliseconds. "
      "--memory also accepts a percentage of the memory that the machine or container allows, such as 50%.\n"
      "SIGTERM and SIGINT shut the node down cleanly. A second signal a few seconds later makes it exit immediately. "
      "SIGHUP reopens the log file and reloads the --config file.");
  fputs("\nExit codes\n", f);
  for (size_t i = 0; config_exit_code(i); i++) fprintf(f, "  %zu  %s\n", i, config_exit_code(i));
}
