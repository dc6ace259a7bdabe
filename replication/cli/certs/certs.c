/* `dabbawal certs`: argument parsing and output. ca.h implements the certificate authority. */
#include <arpa/inet.h>
#include <dirent.h>
#include <errno.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/cli/certs/ca.h"
#include "replication/cli/certs/ca_files.h"
#include "replication/cli/cli.h"
#include "replication/server/config/config.h"
#include "replication/tls/tls.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

#define CA_DAYS 3650
#define HOLDER_DAYS 730
#define DAYS_MAX 36500
#define HOSTS_MAX 100

struct request {
  const char *dir, *cluster, *region, *days_text;
  int days; /* 0: not given */
  bool renew;
  const char *const *args; /* the arguments after the subcommand */
  size_t count;
};

/* ---- showing -------------------------------------------------------------------------------------------- */

struct facts {
  struct cert_name who; /* kind is CERT_NONE if the certificate has no dabbawal URI */
  char serial[CA_SERIAL_BYTES], hosts[1000], until[32], region[CERT_REGION_BYTES];
  int days_left;
  bool ended;
};

static void note_name(struct facts *f, const GENERAL_NAME *name) {
  char ip[INET6_ADDRSTRLEN];
  int type;
  const ASN1_STRING *value = GENERAL_NAME_get0_value(name, &type);
  if (type != GEN_URI && type != GEN_DNS && type != GEN_IPADD) return;
  const char *text = (const char *)ASN1_STRING_get0_data(value);
  int n = ASN1_STRING_length(value);
  if (type == GEN_URI && !cert_region_parse(text, (size_t)n, f->region)) (void)cert_uri_parse(text, (size_t)n, &f->who);
  if (type == GEN_URI || (type == GEN_IPADD && n != 4 && n != 16)) return;
  if (type == GEN_IPADD) text = inet_ntop(n == 4 ? AF_INET : AF_INET6, text, ip, sizeof ip), n = (int)sizeof ip;
  const size_t used = strlen(f->hosts);
  snprintf(f->hosts + used, sizeof f->hosts - used, "%s%.*s", used ? " " : "", n, text);
}

static void facts_of(X509 *cert, struct facts *f) {
  struct tm end = {0};
  int seconds = 0;
  memset(f, 0, sizeof *f);
  GENERAL_NAMES *names = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
  for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) note_name(f, sk_GENERAL_NAME_value(names, i));
  GENERAL_NAMES_free(names);
  if (f->who.kind == CERT_NONE) {
    X509_NAME_get_text_by_NID(X509_get_subject_name(cert), NID_commonName, f->who.name, sizeof f->who.name);
    if (X509_check_ca(cert))
      X509_NAME_get_text_by_NID(X509_get_subject_name(cert), NID_organizationName, f->who.cluster,
                                sizeof f->who.cluster);
  }
  (void)ca_serial(cert, f->serial);
  if (ASN1_TIME_to_tm(X509_get0_notAfter(cert), &end)) strftime(f->until, sizeof f->until, "%Y-%m-%d", &end);
  (void)ASN1_TIME_diff(&f->days_left, &seconds, NULL, X509_get0_notAfter(cert));
  f->ended = f->days_left < 0 || seconds < 0;
}

static void show_cert(X509 *cert, bool revoked) {
  struct facts f;
  char state[40], line[1500];
  facts_of(cert, &f);
  snprintf(state, sizeof state, "%d days left", f.days_left);
  const char *kind = f.who.kind == CERT_NODE     ? "node"
                     : f.who.kind == CERT_CLIENT ? "client"
                     : X509_check_ca(cert)       ? "authority"
                                                 : "unmarked";
  snprintf(line, sizeof line, "%s %s%s%s: %s, until %s, serial %s%s%s%s%s", kind, f.who.name,
           f.who.cluster[0] ? " of cluster " : "", f.who.cluster,
           revoked   ? "REVOKED"
           : f.ended ? "EXPIRED"
                     : state,
           f.until, f.serial, f.region[0] ? ", in region " : "", f.region, f.hosts[0] ? ", for " : "", f.hosts);
  text_printable(line);
  puts(line);
}

/* `path` is a certificate file, or a node or client directory. For a directory, its revocation list is checked too. */
static int show_path(const char *path) {
  struct authority *a = NULL;
  X509 *cert = NULL;
  const bool holder = pem_exists(path, TLS_FILE_CERT);
  int rc = holder ? pem_read_cert(path, TLS_FILE_CERT, &cert) : pem_read_cert(NULL, path, &cert);
  if (rc == DW_OK && holder && pem_exists(path, TLS_FILE_CA)) rc = ca_open(path, false, &a);
  if (rc == DW_OK) show_cert(cert, a && ca_has_revoked(a, cert));
  ca_close(a);
  X509_free(cert);
  return rc;
}

static int show(struct authority *a, const struct request *w) {
  (void)a;
  return show_path(w->args[0]);
}

static int is_cert_file(const struct dirent *e) {
  const char *dot = strrchr(e->d_name, '.');
  return dot && strcmp(dot, ".crt") == 0;
}

static int each_issued(const char *dir, int (*each)(void *, X509 *), void *arg) {
  char issued[PATH_MAX];
  struct dirent **names = NULL;
  int rc = pem_path(issued, dir, CA_ISSUED);
  const int n = rc ? 0 : scandir(issued, &names, is_cert_file, alphasort);
  if (n < 0 && errno != ENOENT) rc = dw_fail_errno(errno, "list %s", issued);
  for (int i = 0; i < n; i++) {
    X509 *cert = NULL;
    if (rc == DW_OK) rc = pem_read_cert(issued, names[i]->d_name, &cert);
    if (rc == DW_OK) rc = each(arg, cert);
    X509_free(cert);
    free(names[i]);
  }
  free(names);
  return rc;
}

static int list_one(void *a, X509 *cert) {
  show_cert(cert, ca_has_revoked(a, cert));
  return DW_OK;
}

static int list(struct authority *a, const struct request *w) {
  show_cert(ca_certificate(a), false);
  return each_issued(w->dir, list_one, a);
}

/* ---- signing -------------------------------------------------------------------------------------------- */

static int init(struct authority *a, const struct request *w) {
  (void)a;
  const char *cluster = w->cluster ? w->cluster : "dabbawal";
  const int rc = ca_create(w->dir, cluster, w->days ? w->days : CA_DAYS);
  if (rc == DW_OK)
    printf("%s: created the CA for cluster %s. Anyone who has %s/ca.key can issue certificates, so keep it off the "
           "nodes.\n",
           w->dir, cluster, w->dir);
  return rc;
}

static int issue(struct authority *a, const struct request *w, enum cert_kind kind) {
  char path[PATH_MAX];
  const struct holder h = {.kind = kind,
                           .name = w->args[0],
                           .cluster = w->cluster,
                           .region = w->region,
                           .hosts = w->args + 1,
                           .host_count = w->count - 1,
                           .days = w->days ? w->days : HOLDER_DAYS,
                           .renew = w->renew};
  if (X509_cmp_current_time(X509_get0_notAfter(ca_certificate(a))) < 0)
    return dw_fail(DW_INVALID, "nothing was signed: the CA has expired, so no node would accept the certificate. "
                               "Create a new CA with dabbawal certs init --dir DIR");
  const int rc = ca_issue(a, &h, path);
  if (rc) return rc;
  printf("%s: ", path);
  return show_path(path);
}

static int node(struct authority *a, const struct request *w) {
  return issue(a, w, CERT_NODE);
}

static int client(struct authority *a, const struct request *w) {
  return issue(a, w, CERT_CLIENT);
}

struct revoking {
  struct authority *authority;
  enum cert_kind kind; /* CERT_NONE: `name` is a serial number */
  const char *name;
  unsigned found;
};

static int revoke_one(void *arg, X509 *cert) {
  struct revoking *r = arg;
  struct facts f;
  facts_of(cert, &f);
  if (r->kind == CERT_NONE ? strcasecmp(f.serial, r->name) != 0
                           : f.who.kind != r->kind || strcmp(f.who.name, r->name) != 0)
    return DW_OK;
  r->found++;
  return ca_has_revoked(r->authority, cert) ? DW_OK : ca_revoke(r->authority, cert);
}

static int revoke_named(struct authority *a, const struct request *w) {
  struct revoking r = {.authority = a, .name = w->args[w->count - 1]};
  if (w->count == 2) {
    r.kind = strcmp(w->args[0], "node") == 0 ? CERT_NODE : strcmp(w->args[0], "client") == 0 ? CERT_CLIENT : CERT_NONE;
    if (r.kind == CERT_NONE) return dw_fail(DW_INVALID, "revoke takes node NAME, client USER or a serial number");
  }
  int rc = each_issued(w->dir, revoke_one, &r);
  if (rc == DW_OK && !r.found)
    rc =
        dw_fail(DW_NOT_FOUND,
                "the CA in %s has issued no such certificate, so nothing was revoked; see dabbawal certs list", w->dir);
  if (rc == DW_OK) rc = ca_publish(a);
  if (rc == DW_OK)
    printf("%u revoked. To apply the revocation, copy %s/" TLS_FILE_CRL " to each node's --tls-dir.\n", r.found,
           w->dir);
  return rc;
}

/* ---- arguments ------------------------------------------------------------------------------------------ */

enum needs { NOTHING, CERTIFICATE, KEY };

struct action {
  int (*run)(struct authority *, const struct request *);
  size_t least, most; /* arguments after the subcommand */
  enum needs needs;
  bool makes;
};

static struct request flag;

static bool take_days(const char *text, int *days) {
  char *end = NULL;
  const long n = text ? strtol(text, &end, 10) : 0;
  if (text && (*end || !n || n > DAYS_MAX || n < -DAYS_MAX))
    return cli_wrong("certs",
                     "--days must be a number from 1 to %d, or negative to create an already expired certificate",
                     DAYS_MAX);
  *days = (int)n;
  return true;
}

static bool check(const struct cli_call *c) {
  char usage[80];
  if (!take_days(flag.days_text, &flag.days)) return false;
  if (!c->command)
    return cli_wrong("certs", "unknown command '%.100s': expected init, node, client, revoke, list or show",
                     c->word[0]);
  const struct action *act = c->command->data;
  snprintf(usage, sizeof usage, "%s%s", *c->command->usage ? " " : "", c->command->usage);
  for (char *at = usage; (at = strchr(at, '\n'));) *at = '|';
  if (c->count - 1 < act->least || c->count - 1 > act->most)
    return cli_wrong("certs", "usage: dabbawal certs %s%s", c->word[0], usage);
  if ((!act->makes && (flag.days || flag.cluster)) ||
      ((flag.renew || flag.region) && !(act->makes && act->needs == KEY)))
    return cli_wrong("certs",
                     "%s does not take one of the given options (--days, --cluster-name, --region or --renew): see "
                     "dabbawal certs --help",
                     c->word[0]);
  return true;
}

static int run(struct cli_call *c) {
  const struct action *act = c->command->data;
  struct request w = flag;
  struct authority *a = NULL;
  w.args = c->word + 1;
  w.count = c->count - 1;
  int rc = act->needs == NOTHING ? DW_OK : ca_open(w.dir, act->needs == KEY, &a);
  if (rc == DW_OK) rc = act->run(a, &w);
  ca_close(a);
  if (rc == DW_OK) return EXIT_OK;
  return cli_fail("certs", rc == DW_INVALID || rc == DW_NOT_FOUND ? EXIT_CONFIG : EXIT_RUNTIME, "%s", dw_last_error());
}

/* clang-format off */
#define ACTION(...) .data = &(const struct action){__VA_ARGS__}
#define CERTS_DIR OPTION_OR("--dir", "DIR", flag.dir, "certs", "directory of the certificate authority (CA) [./certs]")
#define CERTS_SIGNS \
  CERTS_DIR, \
  OPTION("--days", "N", flag.days_text, "number of days for which the certificate is valid [730]"), \
  SWITCH("--renew", flag.renew, "replace the existing key and certificate"), \
  OPTION("--region", "NAME", flag.region, "certify that the holder is in this region, for residency rules"), \
  OPTION("--cluster-name", "NAME", flag.cluster, \
         "cluster name to put in the certificate; by default, the CA's cluster name")

static const struct cli_family family = {
  .summary = "issue and revoke TLS certificates",
  .shares_options = true, .check = check};
cli_table cli_certs = {
  {"certs", "init", "", 1, 2 + HOSTS_MAX, run, 0, "create a certificate authority (CA) for a cluster",
   "Creates a private certificate authority (CA) that signs certificates for a cluster's nodes and clients. See "
   "docs/operations/security/README.md.",
   FLAGS(CERTS_DIR,
         OPTION("--cluster-name", "NAME", flag.cluster, "name of the cluster that the CA is for"),
         OPTION("--days", "N", flag.days_text, "number of days for which the CA is valid [3650]")),
   ACTION(init, 0, 0, NOTHING, true), .family = &family},
  {"certs", "node", "NAME HOST...", 1, 2 + HOSTS_MAX, run, 0, "issue a certificate for a node",
   "Issues a key and certificate for a node in certs/node-NAME, for use as --tls-dir. Each HOST is a host name or IP "
   "address by which clients and other nodes reach the node.", FLAGS(CERTS_SIGNS),
   ACTION(node, 2, 1 + HOSTS_MAX, KEY, true)},
  {"certs", "client", "USER", 1, 2 + HOSTS_MAX, run, 0, "issue a client certificate for a user",
   "Issues a key and client certificate for a user in certs/client-USER, for use as --tls-dir.", FLAGS(CERTS_SIGNS),
   ACTION(client, 1, 1, KEY, true)},
  {"certs", "revoke", "node NAME\nclient USER\nSERIAL", 1, 2 + HOSTS_MAX, run, 0, "revoke a certificate",
   "Adds a certificate to the revocation list certs/ca.crl. Copy that file to each node's --tls-dir for the revocation "
   "to take effect.", FLAGS(CERTS_DIR), ACTION(revoke_named, 1, 2, KEY, false)},
  {"certs", "list", "", 1, 2 + HOSTS_MAX, run, 0, "list all issued certificates",
   "Lists all certificates that the CA has issued.", FLAGS(CERTS_DIR), ACTION(list, 0, 0, CERTIFICATE, false)},
  {"certs", "show", "FILE|DIR", 1, 2 + HOSTS_MAX, run, 0, "show a certificate",
   "Shows the certificate in FILE, or the certificate in the --tls-dir directory DIR.", NO_FLAGS,
   ACTION(show, 1, 1, NOTHING, false)},
  {0}};
