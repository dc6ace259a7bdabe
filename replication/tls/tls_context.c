/* Loads and reloads the TLS files: see tls.h.
 *
 * Each load builds a new SSL_CTX, which replaces the old one only if every file is valid. A connection keeps a
 * reference to the SSL_CTX that it started with.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "replication/tls/tls_internal.h"
#include "replication/util/text.h"
#include "wal/base/env.h"
#include "wal/base/service/clock.h"
#include "wal/base/service/service.h"
#include "wal/base/status.h"

#define FILE_BYTES (64u << 20) /* a company's revocation list may be large */
#define WATCH_NS 250000000u
#define DAY_S 86400

enum file { AUTHORITY, REVOKED, CERT, KEY, FILES };

/* File metadata that reveals a change. All zero if the file does not exist. */
struct stamp {
  int64_t inode, bytes, changed_s, changed_ns;
};

struct tls_context {
  char *path[FILES];            /* never change; NULL: none */
  struct tls_cert_usage duties; /* never change */
  struct service watcher;
  void (*told)(void *, bool, const char *);
  void *arg;

  pthread_mutex_t reading; /* held while files are read; before `lock` */
  bool needed[FILES];      /* reading: the file was named explicitly, or has existed before */
  struct stamp tried[FILES], taken[FILES];
  int64_t
      reread_s; /* reading: when a certificate becomes valid or expires, so that unchanged files are checked again */

  pthread_mutex_t lock;
  SSL_CTX *ssl;           /* lock */
  struct tls_own own;     /* lock */
  uint64_t reloads;       /* lock */
  char unreadable[256];   /* lock: why all previous files stay in use */
  char rejected[256];     /* lock: why the previous certificate stays in use */
  _Atomic uint64_t trust; /* written under lock */
};

/* ---- one reading ---------------------------------------------------------------------------- */

/* Without this callback OpenSSL would prompt on the terminal. */
static int no_password(char *buf, int size, int writing, void *arg) {
  (void)buf, (void)size, (void)writing, (void)arg;
  return -1;
}

/* Loads the next PEM item. Returns 1 on success, 0 at the end of the file, and -1 if the item is refused. */
static int take_item(SSL_CTX *ssl, enum file which, BIO *pem, bool first) {
  X509_STORE *store = openssl.SSL_CTX_get_cert_store(ssl);
  bool ok;
  if (which == KEY) {
    EVP_PKEY *key = openssl.PEM_read_bio_PrivateKey(pem, NULL, no_password, NULL);
    if (!key) return 0;
    ok = openssl.SSL_CTX_use_PrivateKey(ssl, key) == 1 && openssl.SSL_CTX_check_private_key(ssl) == 1;
    openssl.EVP_PKEY_free(key);
  } else if (which == REVOKED) {
    X509_CRL *list = openssl.PEM_read_bio_X509_CRL(pem, NULL, no_password, NULL);
    if (!list) return 0;
    ok = openssl.X509_STORE_add_crl(store, list) == 1;
    openssl.X509_CRL_free(list);
  } else {
    X509 *cert = openssl.PEM_read_bio_X509(pem, NULL, no_password, NULL);
    if (!cert) return 0;
    ok = which == AUTHORITY ? openssl.X509_STORE_add_cert(store, cert) == 1
         : first            ? openssl.SSL_CTX_use_certificate(ssl, cert) == 1
                            : openssl.SSL_CTX_ctrl(ssl, SSL_CTRL_CHAIN_CERT, 1, cert) == 1;
    openssl.X509_free(cert);
  }
  return ok ? 1 : -1;
}

static int take_items(const struct tls_context *c, SSL_CTX *ssl, enum file which, BIO *pem) {
  static const char *const holds[FILES] = {"certificate", "revocation list", "certificate", "key without a password"};
  const char *path = c->path[which];
  int took, count = 0;
  while ((took = take_item(ssl, which, pem, count == 0)) == 1) {
    if (which == KEY) return DW_OK;
    count++;
  }
  if (took < 0 && which == KEY)
    return dw_fail(DW_INVALID, "%s is not the private key for %s: %s", path, c->path[CERT], openssl_reason());
  if (took < 0) return dw_fail(DW_INVALID, "cannot use %s: %s", path, openssl_reason());
  if (!count) return dw_fail(DW_INVALID, "%s contains no %s in PEM format", path, holds[which]);
  if (ERR_GET_REASON(openssl.ERR_peek_last_error()) == PEM_R_NO_START_LINE) return DW_OK;
  return dw_fail(DW_INVALID, "%s is damaged after PEM item %d: %s", path, count, openssl_reason());
}

/* `openssl verify -CAfile` applies CRLs that are in the same file as the CAs. */
static int take_crls_of_ca_file(const struct tls_context *c, SSL_CTX *ssl, const uint8_t *text, size_t n) {
  BIO *pem = openssl.BIO_new_mem_buf(text, (int)n);
  int took = pem ? 1 : -1;
  while (took == 1) took = take_item(ssl, REVOKED, pem, false);
  openssl.BIO_free(pem);
  if (!took && ERR_GET_REASON(openssl.ERR_peek_last_error()) == PEM_R_NO_START_LINE) return DW_OK;
  return dw_fail(DW_INVALID, "%s contains a CRL that cannot be used: %s", c->path[AUTHORITY], openssl_reason());
}

static int take_file(const struct tls_context *c, SSL_CTX *ssl, enum file which) {
  uint8_t *text;
  size_t n;
  int rc = env_read_file(env_posix(), c->path[which], FILE_BYTES, &text, &n);
  if (rc) return rc;
  BIO *pem = openssl.BIO_new_mem_buf(n ? (void *)text : "", (int)n);
  openssl.ERR_clear_error();
  rc = pem ? take_items(c, ssl, which, pem) : dw_fail_nomem(n);
  openssl.ERR_clear_error();
  if (!rc && which == AUTHORITY) rc = take_crls_of_ca_file(c, ssl, text, n);
  openssl.ERR_clear_error();
  openssl.BIO_free(pem);
  if (which == KEY && n) openssl.OPENSSL_cleanse(text, n);
  free(text);
  return rc;
}

/* Resumption and renegotiation are off, so every connection presents its certificate exactly once and is checked
 * against the current CRLs. */
static SSL_CTX *new_ssl(void) {
  SSL_CTX *ssl = openssl.SSL_CTX_new(openssl.TLS_method());
  if (!ssl) return NULL;
  openssl.SSL_CTX_set_security_level(ssl, TLS_SECURITY_LEVEL);
  openssl.SSL_CTX_set_options(ssl, SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION |
                                       SSL_OP_CIPHER_SERVER_PREFERENCE | SSL_OP_PRIORITIZE_CHACHA);
  openssl.SSL_CTX_set_num_tickets(ssl, 0);
  openssl.SSL_CTX_ctrl(ssl, SSL_CTRL_SET_SESS_CACHE_MODE, SSL_SESS_CACHE_OFF, NULL);
  openssl.SSL_CTX_ctrl(ssl, SSL_CTRL_MODE, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN, NULL);
  openssl.SSL_CTX_ctrl(ssl, SSL_CTRL_SET_MAX_CERT_LIST, TLS_HANDSHAKE_BYTES / 2, NULL);
  openssl.SSL_CTX_set_cert_verify_callback(ssl, tls_on_certificate, NULL);
  /* Finite-field groups are left out: they would let an unauthenticated client use 0.1 s of CPU time. */
  if (openssl.SSL_CTX_ctrl(ssl, SSL_CTRL_SET_MIN_PROTO_VERSION, TLS1_2_VERSION, NULL) &&
      (openssl.SSL_CTX_ctrl(ssl, SSL_CTRL_SET_GROUPS_LIST, 0, "X25519:P-256:P-384:P-521") ||
       openssl.SSL_CTX_ctrl(ssl, SSL_CTRL_SET_GROUPS_LIST, 0, "P-256:P-384:P-521")) &&
      openssl.SSL_CTX_set_cipher_list(ssl, "ECDHE+AESGCM:ECDHE+CHACHA20") &&
      openssl.SSL_CTX_set_ciphersuites(ssl,
                                       "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"))
    return ssl;
  openssl.SSL_CTX_free(ssl);
  return NULL;
}

static void stamp_files(const struct tls_context *c, struct stamp stamps[FILES]) {
  struct stat s;
  for (int i = 0; i < FILES; i++)
    if (c->path[i] && stat(c->path[i], &s) == 0)
      stamps[i] = (struct stamp){(int64_t)s.st_ino, s.st_size, s.st_ctim.tv_sec, s.st_ctim.tv_nsec};
    else /* an inaccessible file is not missing; reading it reports the error */
      stamps[i] = (struct stamp){.bytes = c->path[i] && errno != ENOENT ? -1 : 0};
}

static bool is_there(const struct stamp *s) {
  return s->inode || s->bytes;
}

/* Takes ownership of `ssl`. */
static void put_in_use(struct tls_context *c, SSL_CTX *ssl, const struct tls_own *own, const char *rejected,
                       const struct stamp stamps[FILES]) {
  pthread_mutex_lock(&c->lock);
  SSL_CTX *old = c->ssl;
  c->ssl = ssl, c->own = *own;
  c->reloads += old != NULL;
  c->unreadable[0] = 0;
  text_clean(c->rejected, sizeof c->rejected, rejected);
  if (memcmp(c->taken, stamps, CERT * sizeof *stamps) != 0) c->trust++;
  pthread_mutex_unlock(&c->lock);
  openssl.SSL_CTX_free(old);
  memcpy(c->taken, stamps, sizeof c->taken);
  for (int i = 0; i < FILES; i++)
    c->needed[i] |= is_there(&stamps[i]); /* deleting a CRL must not undo its revocations */
  if (own->changes_s < c->reread_s) c->reread_s = own->changes_s;
}

/* A rejected renewal must not delay a revocation, so the CAs and CRLs of `renewed` are combined with the certificate in
 * use. False if they do not trust that certificate: then nothing changes. The last error is why the renewal was
 * rejected, and is extended here. */
static bool keep_certificate(struct tls_context *c, SSL_CTX *renewed, int64_t now_s, const struct stamp stamps[FILES]) {
  const struct dw_message why = dw_error_keep();
  struct tls_own own;
  SSL_CTX *ssl = new_ssl();
  bool usable = ssl && tls_own_copy(ssl, c->ssl);
  if (usable) {
    openssl.SSL_CTX_set1_cert_store(ssl, openssl.SSL_CTX_get_cert_store(renewed));
    tls_own_check(ssl, &c->duties, now_s, &own);
    usable = !own.problem[0] || own.revoked;
  }
  dw_fail(DW_INVALID, "the new certificate is rejected%s: %s",
          !usable       ? ""
          : own.revoked ? ", and the previous one is revoked"
                        : ", and the previous one stays in use",
          why.text);
  if (usable)
    put_in_use(c, ssl, &own, dw_last_error(), stamps);
  else
    openssl.SSL_CTX_free(ssl);
  return usable;
}

static int read_files(struct tls_context *c, const struct stamp stamps[FILES]) {
  SSL_CTX *ssl = new_ssl();
  int rc = ssl ? DW_OK : dw_fail(DW_NO_MEMORY, "cannot initialize OpenSSL: %s", openssl_reason());
  for (enum file i = 0; !rc && i < FILES; i++)
    if (c->needed[i] || is_there(&stamps[i == KEY ? CERT : i])) rc = take_file(c, ssl, i);
  if (!rc) {
    const int64_t now_s = (int64_t)env_wall_s(env_posix());
    struct tls_own own;
    tls_own_check(ssl, &c->duties, now_s, &own);
    c->reread_s = own.changes_s;
    if (c->ssl) rc = tls_own_check_renewal(c->ssl, &c->own, ssl, &own, &c->duties, now_s);
    if (!rc) {
      put_in_use(c, ssl, &own, "", stamps);
      return DW_OK;
    }
    if (keep_certificate(c, ssl, now_s, stamps)) {
      openssl.SSL_CTX_free(ssl);
      return rc;
    }
  }
  openssl.SSL_CTX_free(ssl);
  if (c->ssl) dw_fail_prefix(rc, "cannot reload the TLS files, so the previous ones stay in use");
  pthread_mutex_lock(&c->lock);
  dw_error_copy(c->unreadable, sizeof c->unreadable);
  pthread_mutex_unlock(&c->lock);
  return rc;
}

/* A failed load is always retried, because the cause may have been a lack of file descriptors. Sets *news if the
 * result should be logged. */
static int refresh(struct tls_context *c, const struct stamp stamps[FILES], bool *news) {
  pthread_mutex_lock(&c->reading);
  const bool due = !c->ssl || c->unreadable[0] || memcmp(c->taken, stamps, sizeof c->taken) != 0 ||
                   (int64_t)env_wall_s(env_posix()) >= c->reread_s;
  const int rc = due ? read_files(c, stamps) : DW_OK;
  *news = due && (!rc || memcmp(c->tried, stamps, sizeof c->tried) != 0);
  memcpy(c->tried, stamps, sizeof c->tried);
  pthread_mutex_unlock(&c->reading);
  return rc;
}

int tls_context_refresh(struct tls_context *c) {
  struct stamp stamps[FILES];
  bool news;
  stamp_files(c, stamps);
  return refresh(c, stamps, &news);
}

/* ---- watching ------------------------------------------------------------------------------- */

static void tell(struct tls_context *c) {
  struct tls_info facts;
  char line[400];
  tls_context_info(c, &facts);
  snprintf(line, sizeof line, "reloaded the TLS files: the certificate of \"%s\" has %lld days left", facts.own.name,
           (long long)facts.days_left);
  c->told(c->arg, facts.problem[0], facts.problem[0] ? facts.problem : line);
}

/* Reloads only when two polls see the same files, so that a copy in progress is not loaded. */
static void watch(void *arg) {
  struct tls_context *c = arg;
  struct stamp before[FILES] = {0}, now[FILES];
  while (service_sleep(&c->watcher, WATCH_NS)) {
    bool news = false;
    stamp_files(c, now);
    if (memcmp(before, now, sizeof now) == 0) refresh(c, now, &news);
    if (news && c->told) tell(c);
    memcpy(before, now, sizeof now);
  }
}

/* ---- the context ---------------------------------------------------------------------------- */

static bool given(const char *text) {
  return text && *text;
}

/* Makes the path absolute, because the program may change its working directory. Symbolic links are not resolved,
 * because renewals retarget them. */
static int place(const char *path, const char *name, char **out) {
  char *here = path[0] == '/' ? NULL : getcwd(NULL, 0);
  if (path[0] != '/' && !here) return dw_fail_errno(errno, "cannot determine the absolute path of %s", path);
  const int n = asprintf(out, "%s%s%s%s%s", here ? here : "", here ? "/" : "", path, *name ? "/" : "", name);
  free(here);
  if (n >= 0) return DW_OK;
  *out = NULL;
  return dw_fail_nomem(strlen(path));
}

static int place_files(struct tls_context *c, const struct tls_settings *s) {
  static const char *const names[FILES] = {TLS_FILE_CA, TLS_FILE_CRL, TLS_FILE_CERT, TLS_FILE_KEY};
  static const char *const options[FILES] = {"a CA certificate (--tls-ca)", "", "a certificate (--tls-cert)",
                                             "the certificate's key (--tls-key)"};
  const char *const named[FILES] = {s->ca, s->crl, s->cert, s->key};
  const bool shows = !s->anonymous || given(s->cert) || given(s->key);
  int rc = DW_OK;
  for (int i = 0; !rc && i < FILES; i++) {
    c->needed[i] = given(named[i]) || i == AUTHORITY || (i != REVOKED && shows);
    if (given(named[i]))
      rc = place(named[i], "", &c->path[i]);
    else if (given(s->dir))
      rc = place(s->dir, names[i], &c->path[i]);
    else if (c->needed[i])
      rc = dw_fail(DW_INVALID, "TLS needs %s, or a directory with %s in it (--tls-dir)", options[i], names[i]);
  }
  return rc;
}

static int copy_duties(const struct tls_settings *s, struct tls_cert_usage *d) {
  struct address listen;
  d->listens = given(s->listen), d->dials = s->dials, d->has_peers = s->has_peers;
  if (d->listens && address_parse(s->listen, &listen) == DW_OK) memcpy(d->host, listen.host, sizeof d->host);
  return !given(s->nodes) || (d->nodes = strdup(s->nodes)) ? DW_OK : dw_fail_nomem(strlen(s->nodes));
}

int tls_context_open(const struct tls_settings *s, struct tls_context **out) {
  int rc = openssl_load();
  if (rc) return rc;
  struct tls_context *c = calloc(1, sizeof *c);
  if (!c) return dw_fail_nomem(sizeof *c);
  pthread_mutex_init(&c->reading, NULL);
  pthread_mutex_init(&c->lock, NULL);
  service_init(&c->watcher, env_posix());
  c->told = s->told, c->arg = s->arg;
  rc = copy_duties(s, &c->duties);
  if (!rc) rc = place_files(c, s);
  if (!rc) rc = tls_context_refresh(c);
  if (!rc && s->watch) rc = service_start(&c->watcher, watch, c, "dw-tls-files");
  if (rc)
    tls_context_close(c);
  else
    *out = c;
  return rc;
}

bool tls_is_enabled(const dw_options *o) {
  return o->tls != DW_TLS_DEFAULT || o->tls_dir || o->tls_cert || o->tls_key || o->tls_ca || o->tls_crl || o->tls_nodes;
}

struct tls_settings tls_settings_of(const dw_options *o) {
  return (struct tls_settings){.dir = o->tls_dir,
                               .cert = o->tls_cert,
                               .key = o->tls_key,
                               .ca = o->tls_ca,
                               .crl = o->tls_crl,
                               .nodes = o->tls_nodes,
                               .listen = o->listen,
                               .has_peers = given(o->peers),
                               .dials = given(o->primary) || given(o->peers) || given(o->repair_from)};
}

int tls_context_of(const dw_options *o, void (*told)(void *, bool, const char *), void *arg, struct tls_context **out) {
  struct tls_settings settings = tls_settings_of(o);
  settings.watch = true, settings.told = told, settings.arg = arg;
  *out = NULL;
  return tls_is_enabled(o) ? tls_context_open(&settings, out) : DW_OK;
}

void tls_context_close(struct tls_context *c) {
  if (!c) return;
  service_destroy(&c->watcher);
  openssl.SSL_CTX_free(c->ssl);
  for (int i = 0; i < FILES; i++) free(c->path[i]);
  free(c->duties.nodes);
  pthread_mutex_destroy(&c->lock);
  pthread_mutex_destroy(&c->reading);
  free(c);
}

void tls_context_now(struct tls_context *c, struct tls_loaded *now) {
  pthread_mutex_lock(&c->lock);
  openssl.SSL_CTX_up_ref(c->ssl);
  *now = (struct tls_loaded){.ssl = c->ssl, .own = c->own.who, .nodes = c->duties.nodes, .trust = c->trust};
  pthread_mutex_unlock(&c->lock);
}

void tls_context_info(struct tls_context *c, struct tls_info *f) {
  const int64_t now_s = (int64_t)env_wall_s(env_posix());
  pthread_mutex_lock(&c->lock);
  const int64_t left_s = c->own.ends_s - now_s;
  *f = (struct tls_info){.own = c->own.who, .reloads = c->reloads};
  f->days_left = c->own.ends_s == INT64_MAX ? INT64_MAX : (left_s - (left_s < 0 ? DAY_S - 1 : 0)) / DAY_S;
  memcpy(f->problem,
         c->unreadable[0] ? c->unreadable
         : c->rejected[0] ? c->rejected
                          : c->own.problem,
         sizeof f->problem);
  pthread_mutex_unlock(&c->lock);
}

uint64_t tls_context_trust(const struct tls_context *c) {
  return atomic_load_explicit(&c->trust, memory_order_relaxed);
}
