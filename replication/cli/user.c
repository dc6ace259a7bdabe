/* `dabbawal user`: a simpler front end to ACL SETUSER that also keeps passwords out of `ps`. See
 * docs/operations/security/users.md. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/cli/connect_options.h"
#include "replication/failover/password_input.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/users/acl_rules.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

#define TIMEOUT_MS 30000u
#define WORDS_MAX (20u + COMMAND_RULES_BYTES / 4) /* a command rule takes at least 4 bytes */

struct request {
  char *node;
  const char *name, *keys, *channels, *password_file, *commands;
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

static int add_password(const struct request *a, struct words *w) {
  struct secret password, again;
  int rc = a->password_file ? secret_from_file(a->password_file, &password)
                            : secret_from_environment("DABBAWAL_NEW_PASSWORD", &password);
  if (rc == DW_NOT_FOUND && !a->password_file) {
    rc = secret_from_terminal("New password: ", &password);
    if (rc == DW_OK) rc = secret_from_terminal("Repeat the password: ", &again);
    if (rc == DW_OK && strcmp(password.text, again.text) != 0) rc = dw_fail(DW_INVALID, "the passwords do not match");
  }
  if (rc == DW_OK) add(w, ">", password.text);
  secret_wipe(&password);
  secret_wipe(&again);
  if (rc == DW_OK) return EXIT_OK;
  return cli_fail("user", EXIT_CONFIG,
                  "cannot read the new password from --new-password-file, DABBAWAL_NEW_PASSWORD or the terminal: %s",
                  dw_last_error());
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
  int code = send_words(a, &ask, &kind, &text);
  if (code == EXIT_OK && buf_append(&text, "", 1) != DW_OK)
    code = cli_fail("user", EXIT_RUNTIME, "%s", dw_last_error());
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
  if (code == EXIT_OK && buf_append(&text, "", 1) != DW_OK)
    code = cli_fail("user", EXIT_RUNTIME, "%s", dw_last_error());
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

int cli_user(int argc, char **argv) {
  struct request a = {0};
  const struct cli_option options[] = {{"--keys", &a.keys, NULL},
                                       {"--channels", &a.channels, NULL},
                                       {"--no-password", NULL, &a.no_password},
                                       {"--new-password-file", &a.password_file, NULL},
                                       {"--keep", NULL, &a.keep}};
  static const struct {
    const char *name;
    int (*run)(const struct request *);
    size_t least, most, first_option, options;
  } verbs[] = {{"add", user_add, 2, 3, 0, 4},       {"grant", user_grant, 3, 3, 0, 2},
               {"revoke", user_revoke, 3, 3, 0, 2}, {"password", user_password, 2, 2, 3, 2},
               {"delete", user_delete, 2, 2, 0, 0}, {"list", user_list, 1, 1, 0, 0},
               {"deny", user_deny, 3, 3, 0, 0},     {"allow", user_allow, 3, 3, 0, 0}};
  const char *rest[3] = {NULL};
  size_t v = 0, n;
  while (v < sizeof verbs / sizeof *verbs && (argc < 2 || strcmp(argv[1], verbs[v].name) != 0)) v++;
  if (v == sizeof verbs / sizeof *verbs)
    return cli_fail("user", EXIT_CONFIG,
                    "expected add, grant, revoke, deny, allow, password, delete or list: see dabbawal user --help");
  if (!cli_arguments("user", argc - 1, argv + 1, options + verbs[v].first_option, verbs[v].options, rest,
                     verbs[v].least, verbs[v].most, &n))
    return EXIT_CONFIG;
  const unsigned all = verbs[v].run != user_revoke ? PERMS_OF_COMMANDS
                       : a.keys || a.channels      ? READ_AND_WRITE
                                                   : PERMS_ALL;
  a.name = rest[1];
  if (verbs[v].run == user_deny || verbs[v].run == user_allow) a.commands = rest[2];
  if ((rest[2] && !a.commands && !parse_rights(rest[2], all, &a.rights)) || !check_words(&a)) return EXIT_CONFIG;
  if (!(a.node = cli_node(rest[0]))) return cli_fail("user", EXIT_CONFIG, "%s", dw_last_error());
  const int code = verbs[v].run(&a);
  free(a.node);
  return code;
}
