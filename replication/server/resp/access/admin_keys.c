/* See admin_keys.h. tests/integration/erasure/key_patterns_test.py fails for a new command until someone has decided
 * whether it belongs here. */
#include "replication/server/resp/access/admin_keys.h"

#include "replication/server/resp/access/command_catalog.h"

enum reach {
  NAMED_KEY,     /* argument 2 */
  NAMED_PREFIX,  /* argument 2 */
  TAGGED_PREFIX, /* argument 3, if argument 2 is PREFIX */
  ANY_KEY
};

static const struct {
  const char *commands;
  enum reach reach;
  unsigned rights;
  bool always; /* false: an administrator without narrow patterns runs the cluster, and needs no access to keys */
} rules[] = {
    {" dw.erase|key ", NAMED_KEY, PERM_WRITE, true},
    {" dw.erase|prefix ", NAMED_PREFIX, PERM_WRITE, true},
    {" dw.backup ", ANY_KEY, PERM_READ, false},
    {" dw.policy|set dw.policy|remove dw.residency|set dw.residency|remove ", TAGGED_PREFIX, PERM_WRITE, false},
    /* A resolver script sees the values that it chooses from. */
    {" dw.merge|set dw.merge|remove dw.merge|unlink dw.merge|relink dw.resolver|set dw.resolver|remove ", NAMED_PREFIX,
     READ_AND_WRITE, false},
    /* A link also brings erasures, whatever its prefixes. */
    {" dw.link|add dw.link|pause dw.link|resume dw.link|remove dw.merge|forget dw.merge|replace dw.merge|stopwaiting "
     "dw.merge|confirmstarts ",
     ANY_KEY, PERM_WRITE, false},
    {" dw.force|commit dw.force|abort dw.force|forget ", ANY_KEY, PERM_WRITE, false},
};

static bool has_narrow_pattern(const struct user_record *u) {
  struct pattern p;
  for (size_t at = 0; pattern_next(u, &at, &p);)
    if (p.kind & READ_AND_WRITE && (p.n != 1 || p.text[0] != '*')) return true;
  return false;
}

static enum denial check(const struct user_record *u, const struct cmd *cmd, enum reach reach, unsigned rights) {
  const size_t i = reach == TAGGED_PREFIX ? 3 : 2;
  if (reach == ANY_KEY) return user_may_every_key(u, rights) ? ACL_ALLOWED : ACL_DENIED_COMMAND;
  if (i >= cmd->argc || (reach == TAGGED_PREFIX && !cmd_is(cmd, 2, "PREFIX"))) return ACL_ALLOWED;
  const bool allowed = reach == NAMED_KEY
                           ? user_may_key(u, rights, cmd->argv[i], cmd->argl[i])
                           : user_has(u, rights) && user_covers_prefix(u, rights, cmd->argv[i], cmd->argl[i]);
  return allowed ? ACL_ALLOWED : ACL_DENIED_KEY;
}

enum denial admin_check_keys(const struct user_record *u, const struct cmd *cmd, const struct cmd_spec *spec) {
  char name[COMMAND_NAME_BYTES];
  command_name(cmd, spec, name);
  for (size_t i = 0; i < sizeof rules / sizeof *rules; i++)
    if (name_is_among(name, rules[i].commands) && (rules[i].always || has_narrow_pattern(u)))
      return check(u, cmd, rules[i].reach, rules[i].rights);
  return ACL_ALLOWED;
}
