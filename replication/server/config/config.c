/* Flags and file of a daemon.
 *
 *   argv  --\
 *   env   ---> values: for each option the text that counts and where it stands --> checked, stored --> struct config
 *   file  --/           (a flag beats a variable, which beats the file)             cross checks
 *
 * Nothing stops at the first mistake: each one becomes a line of `errors` that names the flag, or the file and line,
 * quotes the text and says what is allowed. A mistake is reported once: an option that was given wrongly is not also
 * "missing".
 */
#include "replication/server/config/config.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "replication/failover/coordinator.h"
#include "replication/failover/keys.h"
#include "replication/server/config/config_memory.h"
#include "replication/server/config/event_classes.h"
#include "replication/server/process/process_memory_limit.h"
#include "replication/server/text/input.h"
#include "replication/server/text/line_reader.h"
#include "replication/protocol/node_name.h"
#include "replication/util/text.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define FILE_LINE_MAX 4094
#define FILE_LINES_MAX 10000
#define ENOUGH (-1)
#define VARIABLE_PREFIX "DABBAWAL_"
#define VARIABLE_BYTES 81

struct given {
  unsigned flag, line;  /* times given as a flag; line in the file, 0: not there */
  bool bad, in_ms;      /* in_ms: by a name that says so */
  const char *variable; /* the NAME=VALUE entry of the environment that gives the value, or NULL */
};

struct loading {
  struct config *c, usual; /* of a node; usual: the defaults */
  struct option_list options;
  void *values; /* the struct that the options describe */
  enum daemon_kind kind;
  struct buf *errors, *warnings;
  bool failed, no_memory;
  bool unread;                  /* the file, or its end: what is missing may stand there */
  unsigned long memory_percent; /* 0 unless --memory is a percentage */
  struct given given[OPTIONS_MAX];
  const char *flag_value[OPTIONS_MAX];
};

/* Where a value stands, as the start of an error line. */
struct place {
  const char *file; /* NULL: a flag */
  unsigned line;
  const char *name;
  bool alone; /* neither: a variable, or by config_value */
};

static void add_line(struct loading *l, struct buf *to, const struct place *at, const char *fmt, va_list ap) {
  char head[600] = "", text[900];
  vsnprintf(text, sizeof text, fmt, ap);
  if (at && at->file)
    snprintf(head, sizeof head, "%.400s:%u: %.100s%s", at->file, at->line, at->name ? at->name : "",
             at->name ? ": " : "");
  else if (at)
    snprintf(head, sizeof head, "%s%.100s: ", at->alone ? "" : "--", at->name);
  text_printable(text);
  text_printable(head);
  if (buf_append(to, head, strlen(head)) || buf_append(to, text, strlen(text)) || buf_append(to, "\n", 1))
    l->no_memory = true;
}

static void complain(struct loading *l, const struct place *at, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
static void complain(struct loading *l, const struct place *at, const char *fmt, ...) {
  va_list ap;
  va_start(ap, fmt);
  add_line(l, l->errors, at, fmt, ap);
  va_end(ap);
  l->failed = true;
}

static void warn(struct loading *l, const struct place *at, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
static void warn(struct loading *l, const struct place *at, const char *fmt, ...) {
  va_list ap;
  va_start(ap, fmt);
  add_line(l, l->warnings, at, fmt, ap);
  va_end(ap);
}

const char *config_program(enum daemon_kind kind) {
  if (kind == DAEMON_ROUTER) return "dabbawal-router";
  return kind == DAEMON_PRIMARY ? "dabbawal-primary" : "dabbawal-follower";
}

/* Returns what replaces a setting of Redis, or NULL. */
static const char *advice_for_redis_setting(const char *name) {
  static const struct {
    const char *name, *advice;
  } settings[] = {
      {"port", "use --resp PORT for Redis clients, --listen PORT for other nodes, and --http PORT for monitoring"},
      {"bind", "give the address with each port, as in --resp HOST:PORT"},
      {"host", "give the address with each port, as in --resp HOST:PORT"},
      {"dir", "use --data DIR"},
      {"replicaof", "run dabbawal-follower with --primary HOST:PORT"},
      {"maxmemory", "use --memory to limit memory, or --max-bytes to limit the stored data"},
      {"requirepass", "create users with `dabbawal user add`"},
      {"appendonly", "every write is logged; --durability sets when the log is synced"},
      {"daemonize", "the node always runs in the foreground; use a service manager such as systemd"}};
  for (size_t i = 0; i < sizeof settings / sizeof *settings; i++)
    if (strcmp(name, settings[i].name) == 0) return settings[i].advice;
  return NULL;
}

/* Returns the option of this program that `name` may be a misspelling of, or NULL. */
static const char *similar_option(const struct loading *l, const char *name) {
  for (const struct option *o = l->options.at; o < l->options.at + l->options.count; o++)
    if ((o->kinds & l->kind) && close_spelling(name, o->name)) return o->name;
  return NULL;
}

/* What to say about a name that is not in the table, or is the other program's. */
static void unknown(struct loading *l, const struct place *at, const char *name, size_t i) {
  const char *dashes = at ? "" : "--";
  if (i < l->options.count) {
    enum daemon_kind other = l->kind == DAEMON_PRIMARY ? DAEMON_FOLLOWER : DAEMON_PRIMARY;
    complain(l, at, "%s%s is an option of %s, not of %s", dashes, name, config_program(other), config_program(l->kind));
    return;
  }
  const char *meant = similar_option(l, name), *advice = l->c ? advice_for_redis_setting(name) : NULL;
  if (advice)
    complain(l, at, "unknown option %s%s: %s", dashes, name, advice);
  else if (meant)
    complain(l, at, "unknown option %s%.80s: did you mean %s%s?", dashes, name, dashes, meant);
  else
    complain(l, at, "unknown option %s%.80s", dashes, name);
}

/* ---- one value --------------------------------------------------------------------------------- */

static bool says_ms(const char *name, size_t n) {
  return n > 3 && memcmp(name + n - 3, "-ms", 3) == 0;
}

static bool store_string(struct loading *l, const struct option *o, char *s) {
  char **field = (char **)(void *)((char *)l->values + o->offset);
  if (!s) {
    l->no_memory = true;
    return false;
  }
  free(*field);
  *field = s;
  return true;
}

static bool word_value(const struct option *o, const char *text, uint64_t *v, char *all, size_t cap) {
  size_t n = 0;
  all[0] = 0;
  for (const struct option_word *w = o->words; w->word; w++) {
    if (strcmp(w->word, text) == 0) {
      *v = w->value;
      return true;
    }
    n += (size_t)snprintf(all + n, cap - n, "%s%s", n == 0 ? "" : w[1].word ? ", " : " or ", w->word);
  }
  return false;
}

/* Parses a percentage of the memory that the machine, the container and ulimit allow. */
static bool parse_memory_share(const char *text, uint64_t *bytes) {
  const size_t n = strspn(text, "0123456789");
  const uint64_t percent = strtoull(text, NULL, 10);
  if (strcmp(text + n, "%") != 0 || percent < 1 || percent > 100) return false;
  *bytes = greatest((memory_limit() >> 20) * percent / 100, 1) << 20; /* 0 would mean no limit */
  return true;
}

static bool take_amount(struct loading *l, const struct option *o, const struct place *at, const char *text) {
  bool size = o->type == OPTION_SIZE;
  uint64_t v, min = (uint64_t)o->min;
  const bool takes_share = strcmp(o->name, "memory") == 0;
  if (!(takes_share && parse_memory_share(text, &v)) && !(size ? parse_size(text, &v) : parse_duration_ms(text, &v))) {
    complain(l, at, "'%.200s' is not a %s%s", text,
             size ? "size like 4096, 512KiB, 64MiB or 1GiB" : "time like 500 (milliseconds), 10s, 5m or 24h",
             takes_share ? ", or a percentage from 1% to 100%" : "");
    return false;
  }
  if (takes_share) l->memory_percent = strchr(text, '%') ? strtoul(text, NULL, 10) : 0;
  if (v < min || v > o->max) {
    char low[32], high[32];
    option_show(o, min, low, sizeof low);
    option_show(o, o->max, high, sizeof high);
    complain(l, at, "'%.200s' is out of range: the value must be from %s to %s", text, low, high);
    return false;
  }
  /* Options in "MS" are short times; in the others ten times the default is nothing unusual. */
  uint64_t most = (l->c ? option_number(&l->usual, o) : o->usual) * (strcmp(o->arg, "MS") == 0 ? 1 : 10);
  if (strcmp(o->name, "apply-delay") == 0) most = o->max; /* 3600 is meant to be an hour */
  char words[200];
  if (!size && !l->given[o - l->options.at].in_ms &&
      doubtful_duration(text, most < o->max ? most : o->max, words, sizeof words))
    warn(l, at, "%s", words);
  option_store(l->values, o, v);
  return true;
}

static bool take_number(struct loading *l, const struct option *o, const struct place *at, const char *text) {
  bool minus = o->min < 0 && *text == '-';
  uint64_t v, low = o->min < 0 ? 0 : (uint64_t)o->min;
  if (!parse_number(text + minus, low, minus ? (uint64_t)-o->min : o->max, &v)) {
    complain(l, at, "'%.200s' is not a number from %lld to %llu", text, (long long)o->min, (unsigned long long)o->max);
    return false;
  }
  option_store(l->values, o, minus ? 0 - v : v);
  return true;
}

static bool take_address(struct loading *l, const struct option *o, const struct place *at, const char *text) {
  char *address = parse_address(text);
  if (!address) {
    complain(l, at, "%s", dw_last_error());
    return false;
  }
  size_t n = strlen(address);
  if (o->min > 0 &&
      (strspn(strrchr(address, ':') + 1, "0") == strlen(strrchr(address, ':') + 1) || address[0] == '*')) {
    complain(
        l, at,
        "'%.200s' must be an address that others can connect to, with a specific host (not *) and a port other than 0",
        text);
    free(address);
    return false;
  }
  if (n >= DW_ADDRESS_BYTES) {
    complain(l, at, "'%.200s' is longer than %d bytes", text, DW_ADDRESS_BYTES - 1);
    free(address);
    return false;
  }
  return store_string(l, o, address);
}

static bool take_addresses(struct loading *l, const struct option *o, const struct place *at, const char *text) {
  char *list = parse_addresses(text);
  if (list) return store_string(l, o, list);
  complain(l, at, "%s", dw_last_error());
  return false;
}

static bool take_coordinator(struct loading *l, const struct option *o, const struct place *at, const char *text) {
  if (coordinator_check(text) == DW_OK) return store_string(l, o, strdup(text));
  if (strchr(text, '@')) /* the message would have the password */
    complain(
        l, at,
        "the URL must not contain a user name or password; use --coordinator-user and --coordinator-password-file");
  else
    complain(l, at, "%s", dw_last_error());
  return false;
}

static bool take_text(struct loading *l, const struct option *o, const struct place *at, const char *text) {
  if (o->type == OPTION_PATH && !*text) {
    complain(l, at, "the path must not be empty");
    return false;
  }
  if (strcmp(o->name, "name") == 0 && *text && !node_name_valid(text)) {
    complain(l, at, "'%.200s' is not a valid node name: " NODE_NAME_RULE, text);
    return false;
  }
  if (o->type == OPTION_TEXT && strlen(text) > o->max) {
    complain(l, at, "'%.200s' is longer than %llu bytes", text, (unsigned long long)o->max);
    return false;
  }
  if (o->type == OPTION_TEXT && !text_is_utf8(text, strlen(text))) {
    complain(l, at, "'%.200s' is not UTF-8 text", text);
    return false;
  }
  return store_string(l, o, strdup(text));
}

static bool take_events(struct loading *l, const struct option *o, const struct place *at, const char *text) {
  uint32_t classes;
  if (!event_classes_parse(text, &classes)) {
    complain(l, at, "'%.200s' has an invalid event class character; use A" EVENT_LETTERS, text);
    return false;
  }
  if (classes & (EVENTS_NEW_KEY | EVENTS_KEY_MISS))
    warn(l, at, "the classes n and m have no effect: this server publishes no new or keymiss events");
  option_store(l->values, o, classes);
  return true;
}

/* Checks and stores. False: a line was added. */
static bool take(struct loading *l, const struct option *o, const struct place *at, const char *text) {
  uint64_t v;
  char all[200];
  switch (o->type) {
  case OPTION_PATH:
  case OPTION_TEXT: return take_text(l, o, at, text);
  case OPTION_COORDINATOR: return take_coordinator(l, o, at, text);
  case OPTION_ADDRESSES: return take_addresses(l, o, at, text);
  case OPTION_ADDRESS: return take_address(l, o, at, text);
  case OPTION_NUMBER: return take_number(l, o, at, text);
  case OPTION_SIZE:
  case OPTION_TIME: return take_amount(l, o, at, text);
  case OPTION_EVENTS: return take_events(l, o, at, text);
  case OPTION_WORD:
    if (word_value(o, text, &v, all, sizeof all)) {
      option_store(l->values, o, v);
      return true;
    }
    complain(l, at, "'%.200s' is not a valid value; use %s", text, all);
    return false;
  case OPTION_FLAG:
    if (*text && strcmp(text, "yes") != 0 && strcmp(text, "no") != 0) {
      complain(l, at, "'%.200s' is neither yes nor no", text);
      return false;
    }
    option_store(l->values, o, strcmp(text, "no") != 0);
    return true;
  }
  return false;
}

/* ---- flags ------------------------------------------------------------------------------------- */

/* The router also accepts a flag that is abbreviated, if only one name starts that way. */
static size_t find_flag(const struct loading *l, const char *name, size_t n) {
  size_t k = option_find_in(l->options, name, n), matches = 0;
  if (k < l->options.count || l->kind != DAEMON_ROUTER) return k;
  for (size_t i = 0; i < l->options.count; i++) {
    if (strncmp(l->options.at[i].name, name, n) != 0) continue;
    k = i;
    matches++;
  }
  return matches == 1 ? k : l->options.count;
}

static void take_flags(struct loading *l, int argc, char **argv) {
  for (int i = 1; i < argc; i++) {
    const char *arg = argv[i], *name = arg;
    if (strcmp(arg, "-h") != 0 && strcmp(arg, "-V") != 0 && strncmp(arg, "--", 2) != 0) {
      complain(l, NULL, "unexpected argument '%.200s': options begin with --", arg);
      continue;
    }
    name += arg[1] == '-' ? 2 : 1;
    size_t n = strcspn(name, "=");
    const char *value = name[n] == '=' ? name + n + 1 : NULL;
    size_t k = find_flag(l, name, n);
    char shown[81];
    snprintf(shown, sizeof shown, "%.*s", (int)(n < 80 ? n : 80), name);
    if (k == l->options.count || !(l->options.at[k].kinds & l->kind)) {
      unknown(l, NULL, shown, k);
      /* Its value is not one more mistake. */
      if (!value && i + 1 < argc && strncmp(argv[i + 1], "--", 2) != 0) i++;
      continue;
    }
    const struct option *o = &l->options.at[k];
    struct place at = {.name = o->name};
    if (o->type == OPTION_FLAG) {
      if (value)
        complain(l, &at, "takes no value, but got '%.200s'", value);
      else
        take(l, o, &at, "");
      l->given[k].flag++;
      continue;
    }
    if (!value && i + 1 < argc && strncmp(argv[i + 1], "--", 2) != 0) value = argv[++i];
    l->given[k].flag++;
    if (!value) complain(l, &at, "needs a value (%s)", o->arg);
    l->given[k].bad |= !value;
    l->given[k].in_ms = says_ms(name, n);
    l->flag_value[k] = value;
  }
}

/* ---- the environment --------------------------------------------------------------------------- */

static const char *variable_name(const char *entry, char name[VARIABLE_BYTES]) {
  snprintf(name, VARIABLE_BYTES, "%.*s", (int)strcspn(entry, "="), entry);
  return name;
}

/* Kubernetes sets the variables of these patterns for each service. */
static bool has_other_purpose(const struct loading *l, const char *entry) {
  static const char *const patterns[] = {"*_SERVICE_HOST=*", "*_SERVICE_PORT[=_]*", "*_PORT=*p://*",
                                         "*_PORT_[0-9]*P[=_]*", (COORD_PASSWORD_VARIABLE "=*")};
  for (size_t i = 0; i < sizeof patterns / sizeof *patterns; i++)
    if (fnmatch(patterns[i], entry, 0) == 0) return true;
  return l->kind == DAEMON_ROUTER && fnmatch("DABBAWAL_PASSWORD=*", entry, 0) == 0;
}

static bool is_login(const char *name) {
  return strcmp(name, "user") == 0 || strcmp(name, "password") == 0 || strcmp(name, "password-file") == 0;
}

/* An unknown variable is not an error, because other programs add variables. Its value may be secret. */
static void take_variable(struct loading *l, const char *entry) {
  char variable[VARIABLE_BYTES], name[VARIABLE_BYTES];
  const struct place at = {.name = variable_name(entry, variable), .alone = true};
  const char *value = strchr(entry, '=');
  if (!value || !*++value) return; /* an empty variable counts as unset */
  size_t n = 0;
  for (const char *p = variable + strlen(VARIABLE_PREFIX); *p; p++)
    name[n++] = (char)(*p == '_' ? '-' : tolower((unsigned char)*p));
  name[n] = 0;
  const size_t k = option_find_in(l->options, name, n);
  if (k == l->options.count) {
    if (has_other_purpose(l, entry) || option_find(name, n) < option_count) return; /* a router shares a node's image */
    if (is_login(name)) {
      warn(l, &at, "the node ignores this variable, and it sets no password; create users with `dabbawal user add`");
      return;
    }
    const char *meant = similar_option(l, name);
    warn(l, &at, "this variable is ignored, because there is no option --%s%s%s%s", name,
         meant ? ": did you mean --" : "", meant ? meant : "", meant ? "?" : "");
    return;
  }
  const struct option *o = &l->options.at[k];
  if (!(o->kinds & l->kind) || l->given[k].flag || (o->type == OPTION_FLAG && !option_is_setting(o))) return;
  l->given[k] = (struct given){.flag = 1, .in_ms = says_ms(name, n), .variable = entry};
  l->flag_value[k] = value;
}

/* From here on, a variable is treated like a flag. */
static void take_environment(struct loading *l) {
  for (char **entry = environ; entry && *entry; entry++)
    if (strncmp(*entry, VARIABLE_PREFIX, strlen(VARIABLE_PREFIX)) == 0) take_variable(l, *entry);
}

/* The last of several counts, as everywhere. */
static void store_flags(struct loading *l) {
  for (size_t k = 0; k < l->options.count; k++) {
    char variable[VARIABLE_BYTES];
    const char *entry = l->given[k].variable;
    struct place at = {.name = entry ? variable_name(entry, variable) : l->options.at[k].name, .alone = entry != NULL};
    if (l->flag_value[k] && !take(l, &l->options.at[k], &at, l->flag_value[k])) l->given[k].bad = true;
  }
}

/* ---- the file ---------------------------------------------------------------------------------- */

/* The first release took quotes for a part of the name, and so its data may lie in a directory that is called "data".
 */
static const char *data_in_quotes(struct loading *l, const struct place *at, const char *value, char *old, size_t cap) {
  const char quote = value[-1]; /* behind the name there is one at least, if only the end of that */
  if (quote != '"' && quote != '\'') return value;
  int n = snprintf(old, cap, "%c%s%c", quote, value, quote);
  if (n >= (int)cap || access(old, F_OK) != 0 || access(value, F_OK) == 0) return value;
  warn(l, at,
       "using the existing data directory %.200s, whose name includes the quote characters; stop the node and rename "
       "the directory to %.200s",
       old, value);
  return old;
}

static void take_line(struct loading *l, struct place *at, char *text) {
  char old[FILE_LINE_MAX + 1];
  char *name, *value;
  bool closed = config_line(text, &name, &value);
  if (!*name && !value) return;
  if (!value) {
    const size_t n = strcspn(name, " "); /* what follows a word that is not ours may be Redis' password */
    const bool hidden = name[n] && option_find_in(l->options, name, n) == l->options.count;
    complain(l, at, "'%.*s%s': expected name = value", hidden && n < 200 ? (int)n : 200, name, hidden ? " ..." : "");
    return;
  }
  size_t k = option_find_in(l->options, name, strlen(name));
  if (k == l->options.count || !(l->options.at[k].kinds & l->kind)) {
    unknown(l, at, name, k);
    return;
  }
  const struct option *o = &l->options.at[k];
  at->name = o->name;
  if (strncmp(value, "\xe2\x80", 2) == 0 && value[2] && strchr("\x98\x99\x9c\x9d\x9e", value[2]))
    warn(l, at,
         "the typographic (curly) quotes in %.200s are treated as part of the value; to quote a value, use \" or '",
         value);
  if (!l->given[k].flag) l->given[k].in_ms = says_ms(name, strlen(name));
  if (!option_is_setting(o))
    complain(l, at, "this option can be used only on the command line, not in a configuration file");
  else if (!closed)
    complain(l, at,
             "the value %.200s has no closing quote; if the quote character is part of the value, enclose the value in "
             "the other kind of quotes",
             value);
  else if (l->given[k].line)
    complain(l, at, "set twice, first in line %u", l->given[k].line);
  else if (o->type == OPTION_FLAG && !*value)
    complain(l, at, "the value is missing; use yes or no");
  else if (o->type == OPTION_FLAG && l->given[k].flag) /* the command line has said so */
    ;
  else if (!take(l, o, at, strcmp(o->name, "data") == 0 ? data_in_quotes(l, at, value, old, sizeof old) : value))
    l->given[k].bad = true;
  if (!l->given[k].line) l->given[k].line = at->line;
}

struct config_file {
  struct loading *l;
  const char *path;
  struct lines lines;
};

/* ENOUGH: of a binary file the first line, rather than to find fault with each. */
static int take_file_line(void *arg, const uint8_t *s, size_t n) {
  struct config_file *f = arg;
  struct place at = {.file = f->path, .line = (unsigned)f->lines.number};
  char text[FILE_LINE_MAX + 1];
  const char *wrong = f->lines.wrong;
  memcpy(text, s, n);
  text[n] = 0;
  if (!wrong && !f->lines.cut && text_is_foreign(text, n))
    wrong = "the file is not encoded in UTF-8; convert it with iconv -t UTF-8";
  for (char *p = text; (p = strchr(p, '\t'));) *p = ' ';
  if (!wrong && !f->lines.cut && (at.line > FILE_LINES_MAX || !text_is_utf8(text, n)))
    wrong = "this does not look like a configuration file: it contains binary data or has too many lines";
  if (wrong)
    complain(f->l, &at, "%s", wrong);
  else if (f->lines.cut)
    complain(f->l, &at, "the line is longer than %d bytes", FILE_LINE_MAX);
  else
    take_line(f->l, &at, text);
  return wrong || f->lines.cut ? ENOUGH : DW_OK;
}

static void take_file(struct loading *l, const char *path) {
  struct config_file f = {.l = l, .path = path, .lines = {.max = FILE_LINE_MAX}};
  struct place at = {.name = "config"};
  struct input *in = NULL;
  const uint8_t *bytes;
  size_t n;
  int fd = open(path, O_RDONLY | O_CLOEXEC), stop = 0;
  if (fd < 0) {
    l->unread = true;
    complain(l, &at, "can't open '%.300s': %s", path, strerror(errno));
    return;
  }
  int rc = input_open(fd, path, &in);
  for (bool end = false; rc == DW_OK && !stop && !end;) {
    rc = input_next(in, &bytes, &n, &end);
    if (rc == DW_OK) stop = lines_feed(&f.lines, bytes, n, take_file_line, &f);
  }
  if (rc) complain(l, &at, "%s", dw_last_error());
  if (rc == DW_OK && !stop) stop = lines_finish(&f.lines, take_file_line, &f);
  if (stop == DW_NO_MEMORY) l->no_memory = true;
  l->unread = rc || stop;
  lines_free(&f.lines);
  input_close(in);
}

/* ---- all of it --------------------------------------------------------------------------------- */

static bool ok(const struct loading *l, const char *name) {
  return !l->given[option_find(name, strlen(name))].bad;
}

static void note_origins(struct loading *l) {
  for (size_t k = 0; k < option_count; k++) {
    const struct given *g = &l->given[k];
    if (g->flag)
      l->c->origin[k] = (struct config_origin){.source = g->variable ? FROM_ENVIRONMENT : FROM_FLAG};
    else if (g->line)
      l->c->origin[k] = (struct config_origin){FROM_FILE, g->line};
  }
}

static void check_required(struct loading *l) {
  for (size_t k = 0; k < l->options.count; k++) {
    const struct option *o = &l->options.at[k];
    bool told = l->c && l->c->coordinator && strcmp(o->name, "primary") == 0; /* by the coordinator */
    if ((o->required & l->kind) && !told && !l->unread && !l->given[k].flag && !l->given[k].line)
      complain(l, NULL, "the required option --%s %s is missing. %s", o->name, o->arg, o->help);
  }
}

static void cross_checks(struct loading *l) {
  const struct config *c = l->c;
  check_required(l);
  if (ok(l, "heartbeat") && ok(l, "peer-timeout") && c->engine.peer_timeout_ms < 2 * c->engine.heartbeat_ms)
    complain(l, &(struct place){.name = "peer-timeout"},
             "%ums is too short; it must be at least twice --heartbeat, which is %ums", c->engine.peer_timeout_ms,
             c->engine.heartbeat_ms);
  const struct { const char *name, *address; } ports[] = {{"listen", c->listen}, {"resp", c->resp}, {"http", c->http}};
  for (size_t i = 0; i < 3; i++)
    for (size_t j = i + 1; j < 3; j++)
      if (ports[i].address && ports[j].address && strcmp(ports[i].address, ports[j].address) == 0 &&
          strcmp(strrchr(ports[i].address, ':'), ":0") != 0)
        complain(l, &(struct place){.name = ports[j].name},
                 "%s is also the address of --%s; the two options need different addresses", ports[j].address,
                 ports[i].name);
  if (c->cluster_name && ok(l, "cluster-name") &&
      (!c->cluster_name[0] ||
       c->cluster_name[strcspn(c->cluster_name, " \t")])) /* it stands between blanks in +switch-master */
    complain(l, &(struct place){.name = "cluster-name"},
             "'%.200s' is not valid: the name must not be empty or contain spaces", c->cluster_name);
}

/* One list for all nodes will do: this one, by the address that it listens on or advertises, is none of its peers. How
 * many there are decides how many promises a promotion needs. Returns whether the list had the address. */
static bool forget_self(char **peers, const char *self) {
  if (!*peers || !self) return false;
  const size_t n = strlen(self), before = strlen(*peers);
  for (char *at = *peers; *at;) {
    size_t len = strcspn(at, ",");
    char *next = at + len + (at[len] == ',');
    if (len == n && memcmp(at, self, n) == 0)
      memmove(at, next, strlen(next) + 1);
    else
      at = next;
  }
  size_t left = strlen(*peers);
  if (left && (*peers)[left - 1] == ',') (*peers)[left - 1] = 0;
  if (left) return left < before;
  free(*peers);
  *peers = NULL;
  return true;
}

/* With --wait-for-peers, a node that the others do not count in their elections must not create their cluster. */
static void separate_self_from_peers(struct loading *l) {
  struct config *c = l->c;
  const char *self = c->advertise ? c->advertise : c->listen;
  const bool listed = forget_self(&c->peers, self);
  forget_self(&c->peers, c->listen);
  if (listed || !self || !c->wait_for_peers || l->kind != DAEMON_PRIMARY) return;
  c->engine.role = DW_FOLLOWER;
  warn(l, &(struct place){.name = "wait-for-peers"},
       "this node can only join a cluster, not create one, because --peers does not include its address %.100s", self);
}

static void plan_memory(struct loading *l) {
  const struct place at = {.name = "memory"};
  if (config_memory_plan(l->c) == DW_OK) return;
  if (l->memory_percent)
    complain(l, &at, "%lu%% of the available %lluMiB: %s", l->memory_percent,
             (unsigned long long)(memory_limit() >> 20), dw_last_error());
  else
    complain(l, &at, "%s", dw_last_error());
}

/* What automatic failover can't do without. */
static void failover_checks(struct loading *l) {
  const struct config *c = l->c;
  const dw_coordinator *f = &c->failover;
  char prefix[COORD_KEY_BYTES];
  struct place at = {.name = "coordinator"};
  if (c->wait_for_peers && !c->coordinator && ok(l, "coordinator"))
    complain(l, &(struct place){.name = "wait-for-peers"}, "needs --coordinator");
  if (!c->coordinator) return;
  if (!c->cluster_name && ok(l, "cluster-name")) complain(l, &at, "needs --cluster-name");
  if (!c->engine.node_id && ok(l, "node-id")) complain(l, &at, "needs --node-id");
  if (!c->listen && ok(l, "listen")) complain(l, &at, "needs --listen");
  if (c->listen && !c->advertise && (c->listen[0] == '*' || strcmp(strrchr(c->listen, ':'), ":0") == 0))
    complain(l, &at,
             "needs --advertise, because other nodes cannot use the --listen address %s to connect to this node",
             c->listen);
  if (c->cluster_name && failover_prefix(c->cluster_name, prefix) != DW_OK)
    complain(l, &(struct place){.name = "cluster-name"}, "%s", dw_last_error());
  if (ok(l, "renew-interval") && ok(l, "lease-ttl") && f->renew_ms * 2 > f->lease_ttl_ms)
    complain(l, &(struct place){.name = "renew-interval"},
             "%llums is too long; it must be at most half of --lease-ttl, which is %llums",
             (unsigned long long)f->renew_ms, (unsigned long long)f->lease_ttl_ms);
}

void config_init(struct config *c, enum daemon_kind kind) {
  *c = (struct config){0};
  for (const struct option *o = option_table; o < option_table + option_count; o++)
    if (o->usual) option_store(c, o, o->usual);
  dw_coordinator_init(&c->failover, sizeof c->failover);
  dw_options_init(&c->engine);
  c->engine.role = kind == DAEMON_PRIMARY ? DW_PRIMARY : DW_FOLLOWER;
}

static bool is_on(const struct loading *l, const char *flag) {
  return option_number(l->values, &l->options.at[option_find_in(l->options, flag, strlen(flag))]);
}

/* False: --help or --version was given, so nothing else counts. */
static bool take_flags_and_file(struct loading *l, int argc, char **argv) {
  take_flags(l, argc, argv);
  if (is_on(l, "help") || is_on(l, "version")) {
    l->errors->len = 0;
    return false;
  }
  if (is_on(l, "from-env")) take_environment(l);
  const char *file = l->flag_value[option_find_in(l->options, "config", 6)];
  if (file) take_file(l, file);
  store_flags(l);
  return true;
}

static int outcome(const struct loading *l) {
  if (l->no_memory) return dw_fail_nomem(0);
  return l->failed ? dw_fail(DW_INVALID, "the configuration is invalid") : DW_OK;
}

int config_load_router(struct option_list options, void *values, int argc, char **argv, struct buf *errors,
                       struct buf *warnings) {
  struct loading l = {
      .options = options, .values = values, .kind = DAEMON_ROUTER, .errors = errors, .warnings = warnings};
  for (const struct option *o = options.at; o < options.at + options.count; o++)
    if (o->usual) option_store(values, o, o->usual);
  if (!take_flags_and_file(&l, argc, argv)) return DW_OK;
  check_required(&l);
  return outcome(&l);
}

int config_load(struct config *c, enum daemon_kind kind, int argc, char **argv, struct buf *errors) {
  struct loading l = {
      .c = c, .options = NODE_OPTIONS, .values = c, .kind = kind, .errors = errors, .warnings = &c->warnings};
  config_init(c, kind);
  l.usual = *c;
  if (!take_flags_and_file(&l, argc, argv)) return DW_OK;
  note_origins(&l);
  separate_self_from_peers(&l);
  cross_checks(&l);
  failover_checks(&l);
  if (!l.failed) plan_memory(&l);
  c->engine.listen = c->listen;
  c->engine.primary = c->primary;
  c->engine.peers = c->peers;
  c->engine.auto_rejoin = c->auto_rejoin;
  c->engine.client_address = c->client_address;
  return outcome(&l);
}

int config_value(enum daemon_kind kind, const char *name, const char *text, uint64_t *value, struct buf *warnings) {
  struct buf errors = {0};
  struct config c = {.warnings = *warnings};
  struct loading l = {
      .c = &c, .options = NODE_OPTIONS, .values = &c, .kind = kind, .errors = &errors, .warnings = &c.warnings};
  const size_t k = option_find(name, strlen(name));
  const struct option *o = &option_table[k];
  config_init(&l.usual, kind);
  l.given[k].in_ms = says_ms(name, strlen(name));
  int rc = take(&l, o, &(struct place){.name = o->name, .alone = true}, text) ? DW_OK : DW_INVALID;
  *value = option_number(&c, o);
  *warnings = c.warnings;
  if (l.no_memory)
    rc = dw_fail_nomem(0);
  else if (rc)
    dw_fail(rc, "%.*s", (int)errors.len - 1, (const char *)errors.data);
  buf_free(&errors);
  return rc;
}

void config_free(struct config *c) {
  buf_free(&c->warnings);
  for (const struct option *o = option_table; o < option_table + option_count; o++) {
    if (o->type > OPTION_ADDRESS) continue;
    char **text = (char **)(void *)((char *)c + o->offset);
    free(*text);
    *text = NULL;
  }
}
