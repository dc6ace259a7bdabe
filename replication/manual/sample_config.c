/* Writes the settings of the sample configuration file: a comment for each, then `#name = default`, or `#name =` if
 * there is no default. */
#include <string.h>

#include "replication/manual/parts.h"
#include "replication/server/text/text_wrap.h"

void sample_terms(const struct option *o, bool what_it_takes, char *out, size_t cap) {
  const struct option_facts facts = option_facts(o);
  const char *takes = facts.words[0] ? facts.words : facts.range[0] ? facts.range : o->arg ? o->arg : "yes|no";
  const char *who = o->kinds == DAEMON_FOLLOWER     ? "For dabbawal-follower only. "
                    : o->required == DAEMON_PRIMARY ? "Required on a primary. "
                    : o->required                   ? "Required. "
                                                    : "";
  char first[sizeof facts.words + 10] = "";
  if (what_it_takes) snprintf(first, sizeof first, "Takes %s%s ", takes, takes[strlen(takes) - 1] == '.' ? "" : ".");
  snprintf(out, cap, "%s%s%s", first, who, o->live ? "Can be changed while running." : "A change needs a restart.");
}

void sample_settings(FILE *f) {
  for (const struct option *o = option_table; o < option_table + option_count; o++) {
    const struct option_facts facts = option_facts(o);
    char text[800];
    if (o->group) fprintf(f, "\n#### %s ####\n", o->group);
    if (!facts.setting) continue;
    fputc('\n', f);
    text_wrap(f, "# ", "# ", o->help);
    sample_terms(o, true, text, sizeof text);
    text_wrap(f, "# ", "# ", text);
    fprintf(f, "#%s =%s%s\n", o->name, facts.usual[0] ? " " : "", facts.usual);
  }
}
