/* `dabbawal user`: a simpler front end to ACL SETUSER that also keeps passwords out of `ps`. See
 * docs/operations/security/users.md. */
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "replication/cli/request.h"
#include "replication/cli/shards/all_shards.h"
#include "replication/failover/connect/password_input.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/users/acl_rules.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

#define TIMEOUT_MS 30000u
#define WORDS_MAX (20u + COMMAND_RULES_BYTES / 4) /* a command rule takes at least 4 bytes */

struct request {
  const char *node, *name, *keys, *channels, *password_file, *commands;
  unsigned rights;
  bool no_password, keep;
};

/* The arguments of the ACL command that is being built. */
struct words {
  size_t count;
  char at[WORDS_MAX][SECRET_BYTES + 8];
};

static void add(struct words *w, const char *sign, const char *text) {
  snprintf(w->at[w->count++], sizeof w->at[0], "%s%s", sign, text);
}

static void begin(struct words *w, const char *subcommand, const char *name) {
  w->count = 0;
  add(w, "", "ACL");
  add(w, "", subcommand);
  if (name) add(w, "", name);
}

/* Sends the command and wipes it, since it may contain a password. `text` receives the reply and may be NULL. */
static int send_words(const struct request *a, struct words *w, char *kind, struct buf *text) {
  const void *argv[WORDS_MAX];
  size_t argl[WORDS_MAX];
  struct buf ignored = {0};
  for (size_t i = 0; i < w->count; i++) argv[i] = w->at[i], argl[i] = strlen(w->at[i]);
  const int rc = resp_call_argv(a->node, TIMEOUT_MS, w->count, argv, argl, kind, text ? text : &ignored);
  explicit_bzero(w, sizeof *w);
  buf_free(&ignored);
  return rc ? cli_fail("user", EXIT_RUNTIME, "%s", dw_last_error()) : EXIT_OK;
}

static int change(const struct request *a, struct words *w) {
  char kind;
  const int code = send_words(a, w, &kind, NULL);
  if (code == EXIT_OK) printf("OK\n");
  return code;
}

/* Fails unless the user's existence matches `there`. ACL SETUSER both creates and updates, so without this check a
 * typo could create a new user or change an existing one. */
static int expect(const struct request *a, bool there) {
  struct words w;
  char kind = 0;
  begin(&w, "GETUSER", a->name);
  const int code = send_words(a, &w, &kind, NULL);
  if (code || (kind != '_') == there) return code;
  return cli_fail("user", EXIT_RUNTIME, "there is %s user %s%s; nothing was changed", there ? "no" : "a", a->name,
                  there ? "" : " already");
}

/* The password is read once, also for --all-shards. */
static struct secret new_password;
static bool has_new_password;

static int read_password(const struct request *a) {
  struct secret again;
  int rc = a->password_file ? secret_from_file(a->password_file, &new_password)
                            : secret_from_environment("DABBAWAL_NEW_PASSWORD", &new_password);
  if (rc == DW_NOT_FOUND && !a->password_file) {
    rc = secret_from_terminal("New password: ", &new_password);
    if (rc == DW_OK) rc = secret_from_terminal("Repeat the password: ", &again);
    if (rc == DW_OK && strcmp(new_password.text, again.text) != 0)
      rc = dw_fail(DW_INVALID, "the passwords do not match");
  }
  secret_wipe(&again);
  return rc;
}

static int add_password(const struct request *a, struct words *w) {
  if (!has_new_password && read_password(a))
    return cli_fail("user", EXIT_CONFIG,
                    "cannot read the new password from --new-password-file, DABBAWAL_NEW_PASSWORD or the terminal: %s",
                    dw_last_error());
  has_new_password = true;
  add(w, ">", new_password.text);
  return EXIT_OK;
}

static void add_rights(struct words *w, const char *sign, unsigned rights) {
  unsigned right;
  for (size_t i = 0; category_at(i, &right); i++)
    if (rights & right) add(w, sign, category_at(i, NULL));
}

static void add_grant(const struct request *a, struct words *w) {
  static const char *const signs[] = {"", "%R~", "%W~", "~"};
  const bool all = a->rights & READ_AND_WRITE && !a->keys && !a->channels;
  add_rights(w, "+@", a->rights);
  if (all || a->keys) add(w, signs[a->rights & READ_AND_WRITE], all ? "*" : a->keys);
  if (all || a->channels) add(w, "&", all ? "*" : a->channels);
}

/* ---- the commands ------------------------------------------------------------------------------------ */

static int user_add(const struct request *a) {
  struct words w;
  int code = expect(a, false);
  begin(&w, "SETUSER", a->name);
  add(&w, "", "on");
  add_grant(a, &w);
  if (code == EXIT_OK && !a->no_password) code = add_password(a, &w);
  return code ? code : change(a, &w);
}

/* +@write would undo -flushall. A grant must not do that, so the user's command rules are stated again after it. */
static int add_command_rules(const struct request *a, struct words *w) {
  struct words ask;
  struct buf text = {0};
  char kind;
  begin(&ask, "GETUSER", a->name);
  const int code = send_words(a, &ask, &kind, &text);
  char *line = code ? NULL : strstr((char *)text.data, "\ncommands\n");
  if (line) {
    line += strlen("\ncommands\n");
    line[strcspn(line, "\n")] = 0;
  }
  char *rules = line ? strstr(line, " -") : NULL; /* they follow the categories, and start with a denial */
  for (const char *rule; w->count < WORDS_MAX && (rule = strsep(&rules, " "));)
    if (*rule) add(w, "", rule);
  buf_free(&text);
  return code;
}

static int user_grant(const struct request *a) {
  struct words w;
  int code = expect(a, true);
  begin(&w, "SETUSER", a->name);
  add_grant(a, &w);
  if (code == EXIT_OK) code = add_command_rules(a, &w);
  return code ? code : change(a, &w);
}

/* Revoking a permission also removes its patterns; otherwise a later grant would bring them back. */
static int user_revoke(const struct request *a) {
  static const char *const signs[] = {"", "-%R~", "-%W~", "-~"};
  const bool whole = !a->keys && !a->channels;
  struct words w;
  const int code = expect(a, true);
  begin(&w, "SETUSER", a->name);
  add_rights(&w, "-@", whole ? a->rights : a->rights & ~(unsigned)READ_AND_WRITE);
  if (whole && a->rights & PERM_READ) add(&w, "", "resetreadkeys");
  if (whole && a->rights & PERM_WRITE) add(&w, "", "resetwritekeys");
  if (whole && (a->rights & READ_AND_WRITE) == READ_AND_WRITE) add(&w, "", "resetchannels");
  if (a->keys) add(&w, signs[a->rights & READ_AND_WRITE], a->keys);
  if (a->channels) add(&w, "-&", a->channels);
  return code ? code : change(a, &w);
}

static bool is_rule_category(const char *name) {
  for (size_t i = 0; name[0] == '@' && rule_category_name(i); i++)
    if (strcmp(name + 1, rule_category_name(i)) == 0) return true;
  return false;
}

static int change_commands(const struct request *a, const char *sign) {
  struct words w;
  char name[ACL_COMMAND_NAME_BYTES];
  begin(&w, "SETUSER", a->name);
  for (const char *at = a->commands;; at++) {
    const size_t n = strcspn(at, ",");
    if (w.count == WORDS_MAX)
      return cli_fail("user", EXIT_CONFIG,
                      "COMMANDS lists too many commands to allow or deny for one user; nothing was changed");
    snprintf(name, sizeof name, "%.*s", (int)n, at);
    if (!isalpha((unsigned char)name[0]) && !is_rule_category(name))
      return cli_fail("user", EXIT_CONFIG,
                      "'%s' is not a command or a category such as @dangerous; use grant or revoke for permissions",
                      name);
    add(&w, sign, name);
    if (!*(at += n)) break;
  }
  const int code = expect(a, true);
  return code ? code : change(a, &w);
}

static int user_deny(const struct request *a) {
  return change_commands(a, "-");
}

static int user_allow(const struct request *a) {
  return change_commands(a, "+");
}

static int user_password(const struct request *a) {
  struct words w;
  int code = expect(a, true);
  begin(&w, "SETUSER", a->name);
  if (!a->keep) add(&w, "", "resetpass");
  if (code == EXIT_OK) code = add_password(a, &w);
  return code ? code : change(a, &w);
}

static int user_delete(const struct request *a) {
  struct words w;
  const int code = expect(a, true);
  begin(&w, "DELUSER", a->name);
  return code ? code : change(a, &w);
}

static int user_list(const struct request *a) {
  struct buf text = {0};
  struct words w;
  char kind;
  begin(&w, "LIST", NULL);
  int code = send_words(a, &w, &kind, &text);
  for (char *rest = code ? NULL : (char *)text.data, *line; (line = strsep(&rest, "\n")) && *line;) {
    text_printable(line);
    puts(line);
  }
  buf_free(&text);
  if (code == EXIT_OK && fflush(stdout) != 0)
    code = cli_fail("user", EXIT_RUNTIME, "cannot write the user list to standard output");
  return code;
}

/* ---- arguments --------------------------------------------------------------------------------------- */

/* `all` is the set of permissions that the word "all" stands for. */
static bool parse_rights(const char *text, unsigned all, unsigned *rights) {
  for (const char *at = text;; at++) {
    const size_t n = strcspn(at, ",");
    unsigned found = n == 3 && strncmp(at, "all", n) == 0 ? all : 0, right;
    for (size_t i = 0; category_at(i, &right); i++)
      if (strlen(category_at(i, NULL)) == n && strncmp(at, category_at(i, NULL), n) == 0) found = right;
    if (!found)
      return cli_wrong("user",
                       "'%.*s' is not a permission: expected read, write, admin, monitor, replicate, link or all",
                       (int)(n < 50 ? n : 50), at);
    *rights |= found;
    if (!*(at += n)) return true;
  }
}

static bool check_words(const struct request *a) {
  const char *const patterns[] = {a->keys, a->channels};
  if (a->name && !user_name_valid(a->name, strlen(a->name)))
    return cli_wrong("user", "a user name must have 1 to %u visible ASCII characters and must not start with '('",
                     USER_NAME_BYTES - 1);
  for (size_t i = 0; i < 2; i++) {
    if (patterns[i] && !pattern_valid(patterns[i], strlen(patterns[i])))
      return cli_wrong("user", "a key or channel pattern must have 1 to %u bytes and no white space", PATTERN_MAX);
    if (patterns[i] && !(a->rights & READ_AND_WRITE))
      return cli_wrong("user", "--keys and --channels require the read or write permission in RIGHTS");
  }
  return !(a->no_password && a->password_file) ||
         cli_wrong("user", "--no-password and --new-password-file cannot be used together");
}

struct verb {
  int (*run)(const struct request *);
};

static struct request flag;

static int run_on_node(struct cli_call *c) {
  const struct verb *verb = c->command->data;
  struct request a = flag;
  const unsigned all = verb->run != user_revoke ? PERMS_OF_COMMANDS : a.keys || a.channels ? READ_AND_WRITE : PERMS_ALL;
  a.name = c->word[1];
  if (verb->run == user_deny || verb->run == user_allow) a.commands = c->word[2];
  if ((c->word[2] && !a.commands && !parse_rights(c->word[2], all, &a.rights)) || !check_words(&a)) return EXIT_CONFIG;
  a.node = cli_address(c, c->word[0]);
  return a.node ? verb->run(&a) : EXIT_CONFIG;
}

static int run(struct cli_call *c) {
  const struct verb *verb = c->command->data;
  /* First, because the first user locks this command out too. */
  const bool lacks_login = all_shards_flag && verb->run == user_add && all_shards_lack_login(c->word[0]);
  const int code = all_shards_if_asked(c, run_on_node);
  if (code == EXIT_OK && lacks_login && fflush(stdout) == 0)
    fprintf(stderr, "The shards now need a login to each other. Until you run 'dabbawal shard login', no slots can "
                    "move, and a primary that restarts serves no keys. See docs/guides/sharding.md.\n");
  secret_wipe(&new_password);
  has_new_password = false;
  return code;
}

/* clang-format off */
#define VERB(function) .data = &(const struct verb){function}
#define USER_NODE " NODE is the primary's --resp port or data directory."
#define USER_RIGHTS " RIGHTS is a comma-separated list of the permissions read, write, admin, monitor, " \
                    "replicate and link, or the word all."
#define USER_PASSWORD " The password is read from --new-password-file, DABBAWAL_NEW_PASSWORD or the terminal."
#define USER_PATTERNS \
  OPTION("--keys", "PATTERN", flag.keys, "the keys that the read and write permissions apply to"), \
  OPTION("--channels", "PATTERN", flag.channels, "the Pub/Sub channels that the read and write permissions apply to")
#define NEW_PASSWORD OPTION("--new-password-file", "FILE", flag.password_file, "read the new password from this file")

static const struct cli_family family = {.summary = "manage users and their permissions", .short_name = true};
cli_table cli_user = {
  {"user", "add", "NODE NAME [RIGHTS]", 2, 3, run, CLI_ACTS | CLI_DIALS, "create a user",
   "Creates a user. The first user must be an administrator; creating it turns on authentication for all clients."
   USER_NODE USER_RIGHTS USER_PASSWORD " See docs/operations/security/users.md.",
   FLAGS(USER_PATTERNS,
         NEW_PASSWORD,
         SWITCH("--no-password", flag.no_password, "set no password; the user logs in with a client certificate only"),
         ALL_SHARDS),
   VERB(user_add), .family = &family},
  {"user", "grant", "NODE NAME RIGHTS", 3, 3, run, CLI_ACTS | CLI_DIALS, "grant permissions to a user",
   "Grants permissions to a user." USER_NODE USER_RIGHTS, FLAGS(USER_PATTERNS, ALL_SHARDS), VERB(user_grant)},
  {"user", "revoke", "NODE NAME RIGHTS", 3, 3, run, CLI_ACTS | CLI_DIALS, "revoke permissions from a user",
   "Revokes permissions from a user." USER_NODE USER_RIGHTS, FLAGS(USER_PATTERNS, ALL_SHARDS), VERB(user_revoke)},
  {"user", "deny", "NODE NAME COMMANDS", 3, 3, run, CLI_ACTS | CLI_DIALS, "deny individual commands to a user",
   "Denies Redis commands to a user. COMMANDS is a list such as flushall,config|set,@dangerous." USER_NODE,
   FLAGS(ALL_SHARDS), VERB(user_deny)},
  {"user", "allow", "NODE NAME COMMANDS", 3, 3, run, CLI_ACTS | CLI_DIALS, "allow individual commands to a user",
   "Undoes `user deny` for these commands. A command that is not denied is allowed even if the user lacks its "
   "permission, within the user's key and channel patterns."
   USER_NODE, FLAGS(ALL_SHARDS), VERB(user_allow)},
  {"user", "password", "NODE NAME", 2, 2, run, CLI_ACTS | CLI_DIALS, "set a user's password",
   "Gives a user a new password." USER_NODE USER_PASSWORD,
   FLAGS(NEW_PASSWORD,
         SWITCH("--keep", flag.keep, "keep the user's existing passwords valid as well"),
         ALL_SHARDS), VERB(user_password)},
  {"user", "delete", "NODE NAME", 2, 2, run, CLI_ACTS | CLI_DIALS, "delete a user",
   "Deletes a user." USER_NODE, FLAGS(ALL_SHARDS), VERB(user_delete)},
  {"user", "list", "NODE", 1, 1, run, CLI_ACTS | CLI_DIALS, "list users and their permissions",
   "Lists the users and their permissions. NODE is a node's --resp port or data directory.", NO_FLAGS, VERB(user_list)},
  {0}};
