/* See command_catalog.h. */
#include "replication/server/resp/access/command_catalog.h"

#include <pthread.h>
#include <stdio.h>

#include "replication/server/users/acl_rules.h"

static struct acl_catalog all;
static size_t position[ACL_COMMANDS_MAX]; /* of each command in `all`; its subcommands follow it */
static pthread_once_t once = PTHREAD_ONCE_INIT;

static enum command_needs needs_of(unsigned asks) {
  if (asks & ANYBODY) return NEEDS_NOTHING;
  if (asks & (ANY_USER | ON_CHANNELS)) return NEEDS_LOGIN; /* every user may subscribe to Sentinel's channels */
  if (asks & READ_OR_WRITE) return NEEDS_ANY_PERM;
  return asks & EVERY_KEY ? NEEDS_ALL_KEYS : NEEDS_ALL_PERMS;
}

bool name_is_among(const char *name, const char *names) {
  char word[ACL_COMMAND_NAME_BYTES + 2];
  snprintf(word, sizeof word, " %s ", name);
  return strstr(names, word) != NULL;
}

static unsigned categories_of(const struct cmd_spec *spec, unsigned asks) {
  static const struct {
    const char *group, *commands;
  } members[] = {
      [IN_DANGEROUS] = {"", " keys restore sort sort_ro "},
      [IN_HASH] = {"hash", ""},
      [IN_LIST] = {"list", " sort sort_ro "},
      [IN_SET] = {"set", " sort sort_ro "},
      [IN_SORTED_SET] = {"sorted-set", " sort sort_ro "},
      [IN_STREAM] = {"stream", " dw.xrestore "},
      [IN_BITMAP] = {"bitmap", ""},
      [IN_GEO] = {"geo", ""},
      [IN_HYPERLOGLOG] = {"hyperloglog", ""},
      [IN_SCRIPTING] = {"scripting", ""},
      [IN_BLOCKING] = {"", " blpop brpop blmove brpoplpush blmpop bzpopmin bzpopmax bzmpop xread xreadgroup "}};
  const bool flushes = asks & EVERY_KEY && asks & PERM_WRITE;
  unsigned categories = asks & (PERM_ADMIN | PERM_MONITOR) || flushes ? 1u << IN_DANGEROUS : 0;
  for (size_t i = 0; i < sizeof members / sizeof *members; i++)
    if (strcmp(spec->group, members[i].group) == 0 || name_is_among(spec->name, members[i].commands))
      categories |= 1u << i;
  /* A user who is denied sorted sets must not reach them through the geo commands. */
  return categories & 1u << IN_GEO ? categories | 1u << IN_SORTED_SET : categories;
}

static void add(const struct cmd_spec *spec, const struct subcommand *sub) {
  if (all.count == ACL_COMMANDS_MAX) return; /* resp_table_test checks that everything fits */
  const unsigned asks = sub ? sub->rights : spec->rights;
  struct acl_command *c = &all.at[all.count++];
  snprintf(c->name, sizeof c->name, "%s%s%s", spec->name, sub ? "|" : "", sub ? sub->name : "");
  c->needs = spec->subs && !sub ? NEEDS_SUBCOMMAND : needs_of(asks);
  c->rights = asks & READ_OR_WRITE ? READ_AND_WRITE : asks & PERMS_ALL;
  c->categories = categories_of(spec, asks);
}

static void build(void) {
  for (size_t i = 0; i < resp_command_count(); i++) {
    const struct cmd_spec *spec = resp_command(i);
    position[i] = all.count;
    add(spec, NULL);
    for (size_t k = 0; spec->subs && k < spec->subs->count; k++) add(spec, &spec->subs->at[k]);
  }
}

const struct acl_catalog *catalog(void) {
  pthread_once(&once, build);
  return &all;
}

unsigned subcommand_number(const struct cmd_spec *spec, const struct subcommand *sub) {
  return sub ? 1 + (unsigned)(sub - spec->subs->at) : 0;
}

size_t catalog_position(const struct cmd_spec *spec, unsigned subcommand) {
  pthread_once(&once, build);
  return position[spec->index] + (spec->subs && subcommand <= spec->subs->count ? subcommand : 0);
}

const struct acl_command *catalog_entry(const struct cmd_spec *spec, const struct subcommand *sub) {
  return &all.at[catalog_position(spec, subcommand_number(spec, sub))];
}

/* The categories that are permissions come first. */
#define PERMISSION_CATEGORIES ((size_t)__builtin_popcount(PERMS_ALL))

const char *catalog_category(size_t i) {
  return i < PERMISSION_CATEGORIES ? category_at(i, NULL) : rule_category_name(i - PERMISSION_CATEGORIES);
}

bool catalog_in_category(const struct acl_command *c, size_t category) {
  unsigned right;
  return category_at(category, &right) ? c->rights & right : c->categories >> (category - PERMISSION_CATEGORIES) & 1;
}
