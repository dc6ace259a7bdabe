/* --help of the daemons, from the table and the defaults. */
#include <string.h>

#include "replication/server/config.h"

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

static void show_default(FILE *f, const struct config *c, const struct option *o) {
  char text[64] = "";
  if (o->type == OPTION_FLAG || o->width == 0 || o->type <= OPTION_ADDRESS) return;
  const uint64_t v = option_number(c, o);
  if (o->type == OPTION_WORD) {
    fputs(" (", f);
    for (const struct option_word *w = o->words; w->word; w++) fprintf(f, "%s%s", w == o->words ? "" : "|", w->word);
    fputs(")", f);
    for (const struct option_word *w = o->words; w->word; w++)
      if (w->value == v) snprintf(text, sizeof text, "%s", w->word);
  } else if (o->type == OPTION_NUMBER) {
    snprintf(text, sizeof text, "%d", (int)v);
  } else {
    option_show(o, v, text, sizeof text);
  }
  if (text[0] && strcmp(o->name, "node-id") != 0 && strcmp(o->name, "max-staleness") != 0) fprintf(f, " [%s]", text);
}

void config_help(FILE *f, enum daemon_kind kind) {
  struct config c;
  config_init(&c, kind);
  fprintf(f,
          kind == DAEMON_PRIMARY
              ? "usage: %s --data DIR --listen HOST:PORT [options]\n\nA dabbawal primary: takes writes, logs them, "
                "ships the log to followers.\n"
              : "usage: %s --data DIR --primary HOST:PORT [options]\n\nA dabbawal follower: receives the log of its "
                "primary, applies it and serves reads.\n",
          config_program(kind));
  for (size_t k = 0; k < option_count; k++) {
    const struct option *o = &option_table[k];
    char head[64];
    if (o->group) fprintf(f, "\n%s\n", o->group);
    if (!(o->kinds & kind)) continue;
    snprintf(head, sizeof head, "--%s%s%s", o->name, o->arg ? " " : "", o->arg ? o->arg : "");
    fprintf(f, "  %-24s %s", head, o->help);
    show_default(f, &c, o);
    fputs("\n", f);
  }
  fputs("\nAddresses are HOST:PORT, :PORT or PORT; without a host they mean 127.0.0.1, *:PORT means every interface, "
        "port\n"
        "0 any free port. Sizes take KiB, MiB, GiB (or K, M, G), times ms, s, m, h, d; a bare time is milliseconds.\n"
        "SIGTERM and SIGINT stop cleanly, another one some seconds later at once; SIGHUP reopens the log file.\n"
        "\nExit codes\n"
        "  0  stopped as asked\n"
        "  1  something failed while running\n"
        "  2  a wrong option, configuration file or directory\n"
        "  3  another process has the data directory open\n"
        "  4  the data is corrupt, of a foreign or parted history, or of a newer format\n"
        "  5  an address is in use or can't be bound\n",
        f);
}
