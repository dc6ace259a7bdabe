/* Joins a new region, or replaces a lost one. Both commands read all clusters, and then go through the same steps
 * twice: to check them, and to make them. A step is skipped if its result exists, so a second run finishes the first.
 */
#include "replication/cli/links/regions.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "dabbawal_merge.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/feed/feed_nodes.h"
#include "replication/cli/links/records.h"
#include "replication/server/config/config.h"
#include "replication/util/values.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define PROBE_MS 3000u
#define POLL_MS 100u
#define NAMES_BYTES 8192u
#define SPARE "_moving" /* ends the name of the link that keeps a link's settings while that is added again */
#define REFUSE(...) dw_fail(DW_INVALID, __VA_ARGS__)
/* NOLINTBEGIN(bugprone-macro-parentheses): the first argument is declared */
#define EACH(x, list) for (__typeof__(&(list).at[0]) x = (list).at; (x) < (list).at + (list).count; (x)++)
#define EACH_OTHER(r) for (struct region *r = job.fresh + 1; (r) < job.fresh + job.count; (r)++)
/* NOLINTEND(bugprone-macro-parentheses) */
#define COPY(to, record, name) record_copy(record, name, to, sizeof(to))

struct prefixes {
  size_t count;
  char at[DW_MAX_LINK_PREFIXES][DW_MAX_PREFIX_BYTES + 1]; /* "" stands for all keys */
};

struct link {
  char name[DW_LINK_NAME_BYTES], cluster[DW_LINK_NAME_BYTES], user[DW_LINK_NAME_BYTES], credentials[DW_LINK_NAME_BYTES];
  char remotes[DW_LINK_REMOTES_BYTES], rate[24], priority[8], state[16], error[DW_LINK_ERROR_BYTES];
  struct prefixes prefixes;
};

struct rule {
  char prefix[DW_MAX_PREFIX_BYTES + 1], text[16 + DW_CLUSTER_NAME_BYTES];
};

/* clang-format off */
struct region {
  char *nodes, name[DW_CLUSTER_NAME_BYTES], incarnation[24];
  char sharing[NAMES_BYTES], pulling[NAMES_BYTES], unrelated[NAMES_BYTES], awaited[NAMES_BYTES]; /* of DW.MERGE STATUS */
  const char *login;
  bool is_linked, knows_others, knows_name, recovering, replaced, restored_rights, confirms_starts;
  struct { size_t count; struct link at[DW_MAX_LINKS]; } links;
  struct { size_t count; struct rule at[DW_MAX_MERGE_RULES]; } rules;
  struct prefixes shared; /* with the new cluster */
  size_t added;           /* the links that the steps add */
};
/* clang-format on */

static struct job {
  struct region *fresh; /* the new cluster, followed by the others */
  size_t count;
  const char *name;
  bool replaces;
  enum { CHECK, SHOW, APPLY } pass;
  const struct region *connected; /* only one at a time, because cli_access_use closes the last TLS context */
  struct feed_nodes nodes;
} job;

/* ---- reading the clusters -------------------------------------------------------------------------- */

static int use_login(const char *login) {
  feed_nodes_free(&job.nodes);
  job.connected = NULL;
  return cli_access_use(login);
}

static int ask(const struct region *r, const char *const *words) {
  int rc = DW_OK;
  if (job.connected != r && ((rc = use_login(r->login)) || (rc = feed_nodes_init(&job.nodes, r->nodes)))) return rc;
  job.connected = r;
  return feed_nodes_write(&job.nodes, 0, words);
}

static bool begins(const char *text, const char *prefix) {
  return strncmp(text, prefix, strlen(prefix)) == 0;
}

static bool same(const char *a, const char *b) {
  return strcmp(a, b) == 0;
}

static bool covers(const struct prefixes *list, const char *prefix, bool or_part) {
  EACH(p, *list) if (begins(prefix, *p) || (or_part && begins(*p, prefix))) return true;
  return false;
}

static int add_prefix(struct prefixes *list, const char *prefix) {
  if (covers(list, prefix, false)) return DW_OK;
  for (size_t i = list->count; i-- > 0;)
    if (begins(list->at[i], prefix)) memmove(list->at[i], list->at[--list->count], sizeof *list->at);
  if (list->count == DW_MAX_LINK_PREFIXES || strlen(prefix) > DW_MAX_PREFIX_BYTES)
    return REFUSE("a link can have 16 prefixes of up to 255 bytes; choose them with --prefix");
  snprintf(list->at[list->count++], sizeof *list->at, "%s", prefix);
  return DW_OK;
}

static int copy_prefix(char out[DW_MAX_PREFIX_BYTES + 1], dw_bytes prefix) {
  snprintf(out, DW_MAX_PREFIX_BYTES + 1, "%.*s", (int)prefix.size, prefix.size ? (const char *)prefix.data : "");
  return strlen(out) == prefix.size ? DW_OK : REFUSE("a prefix has a zero byte, which this command cannot send");
}

static int take_link(void *region, const struct record *from) {
  struct region *r = region;
  if (r->links.count == DW_MAX_LINKS) return REFUSE("%s has too many links", r->nodes);
  struct link *l = memset(&r->links.at[r->links.count++], 0, sizeof *l);
  COPY(l->name, from, "name"), COPY(l->cluster, from, "remote_cluster"), COPY(l->remotes, from, "remotes");
  COPY(l->user, from, "user"), COPY(l->credentials, from, "credentials"), COPY(l->rate, from, "bytes_per_s");
  COPY(l->priority, from, "priority"), COPY(l->state, from, "state"), COPY(l->error, from, "error");
  EACH(field, *from) {
    if (!bytes_are(field->name, "prefixes") || l->prefixes.count == DW_MAX_LINK_PREFIXES) continue;
    if (copy_prefix(l->prefixes.at[l->prefixes.count++], field->value)) return DW_INVALID;
  }
  l->prefixes.count += !l->prefixes.count;
  return DW_OK;
}

static int take_rule(void *region, const struct record *from) {
  struct region *r = region;
  if (r->rules.count == DW_MAX_MERGE_RULES) return REFUSE("%s has too many rules", r->nodes);
  struct rule *rule = &r->rules.at[r->rules.count++];
  COPY(rule->text, from, "rule");
  return copy_prefix(rule->prefix, record_bytes(from, "prefix"));
}

static int take_status(void *region, const struct record *from) {
  struct region *r = region;
  COPY(r->name, from, "name"), COPY(r->incarnation, from, "incarnation");
  COPY(r->sharing, from, "sharing_clusters"), COPY(r->pulling, from, "pulling_clusters");
  COPY(r->unrelated, from, "unrelated_clusters"), COPY(r->awaited, from, "awaited");
  r->is_linked = record_number(from, "linked_prefixes"), r->knows_others = record_number(from, "clusters");
  r->recovering = record_number(from, "recovering"), r->replaced = record_number(from, "replaced");
  r->restored_rights = record_number(from, "restored_rights");
  r->confirms_starts = record_number(from, "confirms_starts");
  return DW_OK;
}

/* The status comes after the links, because a rebuilt cluster begins to recover only when a link connects. */
static int read_region(struct region *r) {
  int rc;
  r->links.count = r->rules.count = 0;
  if ((rc = ask(r, WORDS("DW.LINK", "LIST"))) || (rc = records_each(job.nodes.primary, take_link, r))) return rc;
  if ((rc = ask(r, WORDS("DW.MERGE", "LIST"))) || (rc = records_each(job.nodes.primary, take_rule, r))) return rc;
  return (rc = ask(r, WORDS("DW.MERGE", "STATUS"))) ? rc : records_each(job.nodes.primary, take_status, r);
}

static bool share_a_node(const char *nodes, const char *others) {
  char a[ADDRESS_BYTES], b[ADDRESS_BYTES];
  while (address_next(&nodes, a))
    for (const char *rest = others; address_next(&rest, b);)
      if (same(a, b)) return true;
  return false;
}

static const char *name_of(const struct region *r) {
  return r == job.fresh ? job.name : r->name;
}

/* A primary knows a link's cluster only once that has answered. */
static bool pulls_from(const struct link *l, const struct region *r) {
  if (l->cluster[0]) return same(l->cluster, name_of(r));
  return same(l->name, name_of(r)) || share_a_node(l->remotes, r->nodes) ||
         (job.replaces && r == job.fresh && link_flag.old && share_a_node(l->remotes, link_flag.old));
}

static bool has_link(const struct region *r, const char *name) {
  EACH(l, r->links) if (same(l->name, name)) return true;
  return false;
}

/* The rule of exactly this prefix, or else the one that applies to it. NULL if there is none. */
static const char *rule_of(const struct region *r, const char *prefix, bool exactly) {
  const char *found = exactly ? NULL : "lww";
  EACH(rule, r->rules) if (exactly ? same(prefix, rule->prefix) : begins(prefix, rule->prefix)) found = rule->text;
  return found; /* the rules are sorted, so the last match is the longest */
}

/* Replaces a % with a cluster's name. The names of links and credentials cannot have its dots. */
static bool fill_in(char out[DW_LINK_NAME_BYTES], const char *pattern, const char *name) {
  const int at = (int)strcspn(pattern, "%");
  const int n =
      snprintf(out, DW_LINK_NAME_BYTES, "%.*s%s%s", at, pattern, pattern[at] ? name : "", pattern + at + !!pattern[at]);
  for (size_t i = (size_t)at; pattern[at] && i < (size_t)at + strlen(name) && i < DW_LINK_NAME_BYTES; i++)
    if (out[i] == '.') out[i] = '_';
  return n < (int)DW_LINK_NAME_BYTES;
}

/* ---- checks ---------------------------------------------------------------------------------------- */

static int try_rule(const struct region *r, const char *kind) {
  char rule[128];
  snprintf(rule, sizeof rule, "%s:%s", kind, job.name);
  return ask(r, WORDS("DW.MERGE", "SET", "\1a prefix without keys", rule, "DRYRUN"));
}

/* Both rules check the name's syntax and the permission to change settings. Only `home` needs a known name. */
static int check_name(struct region *r) {
  if (!r->incarnation[0])
    return REFUSE("%s runs an older release; upgrade it first%s", r->nodes,
                  r == job.fresh ? "" : ", or leave it out and add its links with `dabbawal link add`");
  int rc = try_rule(r, "prefer");
  if (rc) return rc;
  rc = try_rule(r, "home");
  r->knows_name = rc == DW_OK && r->knows_others;
  return rc == DW_INVALID ? DW_OK : rc;
}

static int check_new_cluster(void) {
  const struct region *n = job.fresh;
  if (n->is_linked && !same(n->name, job.name))
    return REFUSE("%s is already linked as %s. Start it empty again, or run `dabbawal merge unlink` and `merge relink` "
                  "for all keys",
                  n->nodes, n->name);
  if (!job.replaces || link_flag.force) return DW_OK;
  dw_bytes info;
  int rc = ask(n, WORDS("PING"));
  if (rc || (rc = feed_client_call(job.nodes.primary, WORDS("INFO", "keyspace"), job.nodes.write_ms, &info))) return rc;
  bool has_keys = false;
  for (const char *at = info.data, *end = at + info.size; (at = memmem(at, (size_t)(end - at), ":keys=", 6)); at += 6)
    has_keys |= at + 6 < end && at[6] != '0';
  if (!n->restored_rights && (n->is_linked || !has_keys)) return DW_OK;
  return REFUSE("%s has keys from before it was linked. Any stock and counters among them that have a shared prefix "
                "would count twice. Start it empty or from a later backup, or use --force",
                n->nodes);
}

static int take_old_status(void *address, const struct record *from) {
  if (!bytes_are(record_bytes(from, "name"), job.name)) return DW_OK;
  if (bytes_are(record_bytes(from, "incarnation"), job.fresh->incarnation)) return DW_OK;
  return dw_fail(DW_CONFLICT, "the old cluster %s still answers at %s", job.name, (const char *)address);
}

static int check_old_is_gone(const struct region *r, const struct link *l) {
  char address[ADDRESS_BYTES];
  if (same(l->state, "streaming") && !share_a_node(l->remotes, job.fresh->nodes))
    return REFUSE("the old cluster %s still answers the link %s of %s. Stop it, or use --force", job.name, l->name,
                  r->name);
  int rc = use_login(job.fresh->login);
  for (const char *rest = l->remotes; rc == DW_OK && address_next(&rest, address);) {
    struct feed_client *old = NULL;
    if ((rc = feed_client_open(address, NULL, &old)) == DW_OK &&
        (rc = feed_client_call(old, WORDS("DW.MERGE", "STATUS"), PROBE_MS, NULL)) == DW_OK)
      rc = records_each(old, take_old_status, address);
    feed_client_close(old);
    if (rc == DW_IO) rc = DW_OK;
  }
  const struct dw_message why = dw_error_keep();
  return rc ? REFUSE("%s%s. Stop it, or use --force",
                     rc == DW_CONFLICT ? "" : "the old cluster may still run: ", why.text)
            : DW_OK;
}

static int check_old_link(const struct region *r, const struct link *l) {
  if (pulls_from(l, job.fresh)) return check_old_is_gone(r, l);
  EACH_OTHER(other) if (l->cluster[0] || pulls_from(l, other)) return DW_OK;
  return REFUSE("%s has not heard from the remote of its link %s. If that is %s, give --old %s; if not, use --force",
                r->name, l->name, job.name, l->remotes);
}

static int check_cluster(const struct region *r) {
  const struct region *n = job.fresh;
  const bool has_begun = n->is_linked && !n->recovering && !n->replaced; /* an earlier run has made the name known */
  bool is_taken = !job.replaces && r->knows_name && !has_begun;
  for (const struct region *earlier = n; earlier < r; earlier++)
    if (same(earlier->incarnation, r->incarnation) || same(name_of(earlier), r->name))
      return REFUSE("%s and %s are the same cluster, or the name %s is in use", earlier->nodes, r->nodes, r->name);
  if (r->replaced && !(job.replaces && link_flag.force))
    return REFUSE("another cluster has replaced %s at %s, or it is itself a replacement that is not accepted yet%s",
                  r->name, r->nodes, job.replaces ? ". If all regions were restored, use --force" : "");
  EACH(l, r->links) {
    if (job.replaces && !link_flag.force && check_old_link(r, l)) return DW_INVALID;
    is_taken |= !job.replaces && pulls_from(l, n) && !share_a_node(l->remotes, n->nodes);
  }
  return is_taken ? REFUSE("%s already knows a cluster named %s. Choose another name, or use `dabbawal link replace`",
                           r->name, job.name)
                  : DW_OK;
}

static bool has_name(const char *list, const char *name) {
  for (char each[ADDRESS_BYTES]; address_next(&list, each);)
    if (same(each, name)) return true;
  return false;
}

/* Returns true if the cluster is listed, or the new one already has a link with its name. */
static bool is_included(const char *name) {
  char link[DW_LINK_NAME_BYTES];
  for (const struct region *r = job.fresh; r < job.fresh + job.count; r++)
    if (same(name_of(r), name)) return true;
  return fill_in(link, "%", name) && has_link(job.fresh, link);
}

/* Returns true if one of the clusters before `end` pulls from this one, or is pulled by it. */
static bool is_neighbor(const char *name, const struct region *end) {
  for (const struct region *r = job.fresh; r < end; r++)
    if (has_name(r->sharing, name) || has_name(r->pulling, name)) return true;
  return false;
}

/* The listed clusters know nothing about the keys and rules that the lost one shared only with others. */
static int check_none_is_missing(const struct region *r) {
  char name[ADDRESS_BYTES], link[DW_LINK_NAME_BYTES];
  for (const char *rest = r->unrelated; address_next(&rest, name);)
    if (!is_included(name) && !is_neighbor(name, job.fresh + job.count) && fill_in(link, "%", name))
      return REFUSE("the cluster %s may have shared other keys with %s, so list it too. If it is down, first give the "
                    "new cluster the rules of those keys and a link named %s. If it is gone, forget it",
                    name, job.name, link);
  return DW_OK;
}

static void mention_unlisted(const struct region *r, const char *names) {
  for (char name[ADDRESS_BYTES]; address_next(&names, name);)
    if (!is_included(name) && !is_neighbor(name, r))
      printf("note: the cluster %s is not listed. If it pulled from %s, it may have writes that the others lack\n",
             name, job.name);
}

static void mention_left_out(void) {
  for (const struct region *r = job.fresh; r < job.fresh + job.count; r++) {
    mention_unlisted(r, r->sharing);
    mention_unlisted(r, r->pulling);
    if (r != job.fresh && !r->shared.count) printf("%s: has no link from %s, so no link is added\n", r->name, job.name);
  }
}

static int find_shared(struct region *r) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < link_flag.prefixes; i++) rc = add_prefix(&r->shared, link_flag.prefix[i]);
  EACH(l, r->links) {
    if (link_flag.prefixes || (job.replaces && !pulls_from(l, job.fresh))) continue;
    EACH(p, l->prefixes) if (rc == DW_OK) rc = add_prefix(&r->shared, *p);
  }
  return rc;
}

/* A replacement may list clusters that shared nothing with the lost one, as long as some cluster did. */
static int check_shared(const struct region *r) {
  EACH_OTHER(other) if (other->shared.count && (job.replaces || other == r)) return DW_OK;
  return REFUSE("%s has no link%s%s that shows which keys to share. Give them with --prefix, or '' for all keys",
                r->name, job.replaces ? " from " : "", job.replaces ? job.name : "");
}

static int check_rules(const struct region *r) {
  EACH(rule, r->rules) EACH_OTHER(other) {
    const char *theirs = rule_of(other, rule->prefix, false);
    if (covers(&r->shared, rule->prefix, true) && covers(&other->shared, rule->prefix, true) &&
        !same(rule->text, theirs))
      return REFUSE(
          "the rules for the prefix \"%s\" differ: %s has %s, but %s has %s. Set the same rule with `dabbawal "
          "merge set`, or wait until a moved home has arrived",
          rule->prefix, r->name, rule->text, other->name, theirs);
  }
  return DW_OK;
}

static int check_all(void) {
  int rc = DW_OK;
  bool is_known = false;
  for (struct region *r = job.fresh; r < job.fresh + job.count; r++)
    if ((rc = read_region(r)) || (rc = check_name(r))) return rc;
  if ((rc = check_new_cluster())) return rc;
  EACH_OTHER(r) if ((rc = check_cluster(r))) return rc;
  EACH_OTHER(r) if (job.replaces && !link_flag.force && (rc = check_none_is_missing(r))) return rc;
  EACH_OTHER(r) is_known |= r->knows_name;
  if (job.replaces && !is_known) return REFUSE("no cluster knows one named %s; use `dabbawal link join`", job.name);
  EACH_OTHER(r) if ((rc = find_shared(r))) return rc;
  EACH_OTHER(r) if ((rc = check_shared(r)) || (rc = check_rules(r))) return rc;
  return DW_OK;
}

/* ---- steps ----------------------------------------------------------------------------------------- */

/* Sends the command if this pass makes changes, and reports it unless `what` is NULL. */
__attribute__((format(printf, 3, 4))) static int change(const struct region *r, const char *const *words,
                                                        const char *what, ...) {
  const int rc = job.pass == APPLY ? ask(r, words) : DW_OK;
  if (rc || job.pass == CHECK || !what) return rc;
  va_list arguments;
  va_start(arguments, what);
  printf("%s: %s", name_of(r), job.pass == SHOW ? "would " : "");
  vprintf(what, arguments);
  va_end(arguments);
  putchar('\n');
  fflush(stdout);
  return DW_OK;
}

/* A home that has moved since a backup is left to the links. They deliver the move after the old home's writes.
 * Force would make the new cluster's own home outrank a move that the listed clusters have not received yet. */
static int set_rule(const char *prefix, const char *text) {
  const struct region *n = job.fresh;
  const bool is_home = begins(text, "home:");
  const bool needs_force = is_home ? !same(text + strlen("home:"), job.name) : same(text, "none");
  const char *own = rule_of(n, prefix, true), *force = needs_force ? "FORCE" : NULL;
  if (own && (same(own, text) || (is_home && n->is_linked && begins(own, "home:")))) return DW_OK;
  if (own && !job.replaces)
    return REFUSE("%s has the rule %s for the prefix \"%s\", but the others have %s; remove it", n->nodes, own, prefix,
                  text);
  if (job.pass == CHECK) return ask(n, WORDS("DW.MERGE", "SET", prefix, text, "DRYRUN", force));
  return change(n, WORDS("DW.MERGE", "SET", prefix, text, force), "set the rule for \"%s\" to %s", prefix, text);
}

/* The first cluster that shares keys of the prefix and has a rule for it. NULL if there is none. */
static const struct region *source_of(const char *prefix) {
  EACH_OTHER(r) if (covers(&r->shared, prefix, true) && rule_of(r, prefix, true)) return r;
  return NULL;
}

static int copy_rules(void) {
  int rc = DW_OK;
  EACH_OTHER(r) EACH(rule, r->rules) {
    if (rc == DW_OK && source_of(rule->prefix) == r) rc = set_rule(rule->prefix, rule->text);
  }
  EACH(rule, job.fresh->rules) {
    bool is_shared = false;
    EACH_OTHER(r) is_shared |= covers(&r->shared, rule->prefix, true);
    if (rc == DW_OK && is_shared && !source_of(rule->prefix)) rc = set_rule(rule->prefix, "none");
  }
  return rc;
}

static int copy_confirm_starts(void) {
  EACH_OTHER(r) {
    if (r->confirms_starts && !job.fresh->confirms_starts)
      return change(job.fresh, WORDS("DW.MERGE", "CONFIRMSTARTS", "ON"), "turn on confirm-starts, as in %s", r->name);
  }
  return DW_OK;
}

static int add_link(const struct region *r, const struct link *l, const char *name, const char *remotes,
                    const char *verb) {
  const char *words[13 + 2 * DW_MAX_LINK_PREFIXES] = {"DW.LINK", "ADD",   name,       remotes,
                                                      "RATE",    l->rate, "PRIORITY", l->priority};
  char keys[sizeof l->prefixes.at + 3 * sizeof(char[DW_MAX_LINK_PREFIXES])] = " all keys";
  size_t n = 8, length = 0;
  if (l->user[0]) words[n++] = "USER", words[n++] = l->user;
  if (l->credentials[0]) words[n++] = "CREDENTIALS", words[n++] = l->credentials;
  EACH(p, l->prefixes) {
    if (!**p) continue;
    words[n++] = "PREFIX", words[n++] = *p;
    length += (size_t)snprintf(keys + length, sizeof keys - length, " \"%s\"", *p);
  }
  return change(r, words, verb ? "%s the link %s, from %s, for%s" : NULL, verb, name, remotes, keys);
}

static int no_login(struct dial_access *out) {
  *out = (struct dial_access){0};
  return DW_OK;
}

static int check_needs_no_login(const struct region *r) {
  (void)use_login(NULL);
  dial_set_default(no_login);
  int rc = feed_nodes_init(&job.nodes, r->nodes);
  if (rc == DW_OK) rc = feed_nodes_write(&job.nodes, 0, WORDS("PING"));
  return rc ? REFUSE("a link from %s needs a login or TLS; give --credentials", name_of(r)) : DW_OK;
}

/* Makes `r` pull the shared keys that its links from `remote` do not include yet. */
static int complete_links(struct region *r, const struct region *remote, const struct prefixes *shared) {
  struct link added = {.rate = "0", .priority = "normal"};
  int rc = DW_OK;
  EACH(p, *shared) {
    bool is_pulled = false;
    EACH(l, r->links) is_pulled |= pulls_from(l, remote) && covers(&l->prefixes, *p, false);
    if (!is_pulled) (void)add_prefix(&added.prefixes, *p);
  }
  if (!added.prefixes.count) return DW_OK;
  bool fits = fill_in(added.name, "%", name_of(remote)) &&
              fill_in(added.user, link_flag.remote_user ? link_flag.remote_user : "", name_of(r)) &&
              fill_in(added.credentials, link_flag.credentials ? link_flag.credentials : "", name_of(remote));
  for (char pattern[] = "%-a"; fits && has_link(r, added.name); pattern[2]++)
    fits = pattern[2] <= 'z' && fill_in(added.name, pattern, name_of(remote));
  if (!fits || strpbrk(added.credentials, "/. ") || strchr(added.user, ' '))
    return REFUSE("--remote-user and --credentials must be names of up to 64 letters, digits, _ or -");
  if (job.pass == CHECK && r->links.count + ++r->added > DW_MAX_LINKS)
    return REFUSE("%s has too many links", name_of(r));
  if (job.pass == CHECK && !added.credentials[0]) rc = check_needs_no_login(remote);
  return rc ? rc : add_link(r, &added, added.name, remote->nodes, "add");
}

/* A cluster that is recovering would go on waiting for the spare link, although its copy brings the same writes. */
static int remove_spare(const struct region *r, const char *name, const char *what) {
  const int rc = change(r, WORDS("DW.MERGE", "STOPWAITING", name), NULL);
  if (rc && rc != DW_INVALID && rc != DW_NOT_FOUND) return rc;
  return change(r, WORDS("DW.LINK", "REMOVE", name), what ? "%s %s" : NULL, what, name);
}

/* A backup may also have the addresses of another region that was lost. */
static bool has_old_addresses(const struct link *l, const struct region *remote) {
  if (remote == job.fresh) return !same(l->remotes, remote->nodes);
  return job.replaces && same(l->state, "connecting") && !share_a_node(l->remotes, remote->nodes);
}

/* A link's addresses cannot be changed, so it is removed and added. A spare link keeps its settings meanwhile. */
static int move_link(const struct region *r, const struct link *l, const struct region *remote) {
  char name[DW_LINK_NAME_BYTES + sizeof SPARE];
  const int stem = (int)strlen(l->name) - (int)strlen(SPARE);
  int rc = DW_OK;
  if (stem > 0 && same(l->name + stem, SPARE)) {
    snprintf(name, sizeof name, "%.*s", stem, l->name);
    if (!has_link(r, name)) rc = add_link(r, l, name, remote->nodes, "move");
    return rc ? rc : remove_spare(r, l->name, "remove the spare link");
  }
  if (!has_old_addresses(l, remote))
    return same(l->state, "paused") ? change(r, WORDS("DW.LINK", "RESUME", l->name), "resume the link %s", l->name)
                                    : DW_OK;
  snprintf(name, sizeof name, "%s" SPARE, l->name);
  const bool has_spare = has_link(r, name);
  if (strlen(name) >= DW_LINK_NAME_BYTES || (!has_spare && r->links.count == DW_MAX_LINKS))
    return REFUSE("%s has no room for the spare link %s; move the link %s by hand", r->name, name, l->name);
  if (!has_spare && (rc = add_link(r, l, name, remote->nodes, NULL))) return rc;
  if ((rc = change(r, WORDS("DW.LINK", "REMOVE", l->name), NULL)) ||
      (rc = add_link(r, l, l->name, remote->nodes, "move")))
    return rc;
  return has_spare ? DW_OK : remove_spare(r, name, NULL);
}

static int connect_to(struct region *r, const struct region *remote, const struct prefixes *shared) {
  int rc = DW_OK;
  EACH(l, r->links) if (rc == DW_OK && pulls_from(l, remote)) rc = move_link(r, l, remote);
  return rc ? rc : complete_links(r, remote, shared);
}

/* A restored cluster does not know which keys were linked after its backup. The listed clusters have shown that. */
static int accept_keys_without_link(void) {
  return change(job.fresh, WORDS("DW.MERGE", "STOPWAITING", job.name), "accept the keys that its data had not linked");
}

/* The new cluster pulls first. It then learns soonest that it must catch up, and if its keys do not fit the rules, the
 * other clusters stay as they are. */
static int run_steps(void) {
  struct region *n = job.fresh;
  int rc = same(n->name, job.name) ? DW_OK
                                   : change(n, WORDS("DW.MERGE", "NAME", job.name), "name the cluster at %s", n->nodes);
  if (rc == DW_OK && job.replaces && !n->knows_others)
    rc = change(n, WORDS("DW.MERGE", "REPLACE", job.name, n->incarnation),
                "refuse home writes and sales until it has caught up");
  if (rc == DW_OK && job.replaces) rc = change(n, WORDS("DW.GOON"), "resume key expiry, if a restore has frozen it");
  if (rc == DW_OK && link_flag.force && has_name(n->awaited, job.name)) rc = accept_keys_without_link();
  if (rc || (rc = copy_rules()) || (rc = copy_confirm_starts())) return rc;
  EACH_OTHER(r) if ((rc = connect_to(n, r, &r->shared))) return rc;
  EACH_OTHER(r) {
    if (job.replaces && r->knows_name)
      rc = change(r, WORDS("DW.MERGE", "REPLACE", job.name, n->incarnation), "accept the incarnation %s as %s",
                  n->incarnation, job.name);
    if (rc || (rc = connect_to(r, n, &r->shared))) return rc;
  }
  return DW_OK;
}

/* ---- the commands ---------------------------------------------------------------------------------- */

static int check_streaming(const struct region *r, const struct region *remote) {
  EACH(l, r->links) {
    if (pulls_from(l, remote) && !same(l->state, "streaming"))
      return REFUSE("the link %s of %s is in the state %s%s%s", l->name, r->name, l->state, l->error[0] ? ": " : "",
                    l->error);
  }
  return DW_OK;
}

static int check_done(void) {
  struct region *n = job.fresh;
  int rc = read_region(n);
  EACH_OTHER(r)
  if (rc || (rc = check_streaming(n, r)) || (rc = read_region(r)) || (rc = check_streaming(r, n))) return rc;
  if (has_name(n->awaited, job.name) && ((rc = accept_keys_without_link()) || (rc = read_region(n)))) return rc;
  if (!n->recovering && !n->replaced) return DW_OK;
  EACH(l, n->links) {
    if (!same(l->state, "streaming"))
      return REFUSE("the link %s of %s is in the state %s", l->name, job.name, l->state);
  }
  return REFUSE("%s has not caught up with %s, which may need to be listed", job.name,
                n->awaited[0] ? n->awaited : "the other clusters");
}

/* Neither the rules nor the links carry a resolver, and a backup may have an outdated one. */
static void mention_resolvers(void) {
  EACH(rule, job.fresh->rules) {
    if (begins(rule->text, "script:") && same(rule->text + strlen("script:"), job.name))
      printf("%s: the resolver for \"%s\" was not copied; install it, as with `dabbawal merge set-resolver`\n",
             job.name, rule->prefix);
  }
}

static int change_and_wait(const struct cli_call *c, uint64_t timeout_ms) {
  if (check_all() || run_steps()) return cli_fail(c->name, EXIT_RUNTIME, "no cluster was changed: %s", dw_last_error());
  if (job.replaces) mention_left_out();
  job.pass = link_flag.dry_run ? SHOW : APPLY;
  if (run_steps()) return cli_fail(c->name, EXIT_RUNTIME, "%s. Fix this, and run the command again", dw_last_error());
  for (const uint64_t start = monotonic_ms(); job.pass == APPLY && check_done(); sleep_ms(POLL_MS))
    if (monotonic_ms() - start >= timeout_ms)
      return cli_fail(c->name, EXIT_RUNTIME, "all changes were made, but %s. Run the command again to keep waiting",
                      dw_last_error());
  if (job.pass == APPLY && job.replaces) mention_resolvers();
  puts(job.pass == APPLY ? "all links are streaming, and the cluster is ready for clients" : "no cluster was changed");
  return EXIT_OK;
}

static int parse_region(struct region *r, const char *word) {
  const size_t n = strcspn(word, "=");
  char nodes[DW_LINK_REMOTES_BYTES];
  snprintf(nodes, sizeof nodes, "%.*s", (int)n, word);
  r->login = word[n] ? word + n + 1 : NULL;
  if (!(r->nodes = parse_addresses(nodes))) return DW_INVALID;
  return n < sizeof nodes && strlen(r->nodes) < sizeof nodes ? address_check_peers(r->nodes)
                                                             : REFUSE("a list of nodes is too long");
}

static int run(struct cli_call *c, bool replaces) {
  uint64_t timeout_ms;
  if (!parse_duration_ms(link_flag.timeout, &timeout_ms))
    return cli_fail(c->name, EXIT_CONFIG, "--timeout: '%.50s' is not a time such as 10m", link_flag.timeout);
  if (link_flag.prefixes > DW_MAX_LINK_PREFIXES)
    return cli_fail(c->name, EXIT_CONFIG, "a link can have at most %u prefixes", DW_MAX_LINK_PREFIXES);
  if (link_flag.remote_user && !link_flag.credentials)
    return cli_fail(c->name, EXIT_CONFIG, "--remote-user needs --credentials");
  job = (struct job){calloc(c->count - 1, sizeof *job.fresh), c->count - 1, c->word[1], replaces, .pass = CHECK};
  if (!job.fresh) return cli_result(c, dw_fail_nomem(job.count * sizeof *job.fresh));
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < job.count; i++) rc = parse_region(&job.fresh[i], c->word[i ? i + 1 : 0]);
  const int code = rc ? cli_fail(c->name, EXIT_CONFIG, "%s", dw_last_error()) : change_and_wait(c, timeout_ms);
  feed_nodes_free(&job.nodes);
  for (size_t i = 0; i < job.count; i++) free(job.fresh[i].nodes);
  free(job.fresh);
  return code;
}

int regions_join(struct cli_call *c) {
  return run(c, false);
}

int regions_replace(struct cli_call *c) {
  return run(c, true);
}
