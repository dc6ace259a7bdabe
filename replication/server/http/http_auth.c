/* See http_auth.h. */
#include "replication/server/http/http_auth.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "replication/failover/etcd_json.h"
#include "replication/server/users/user_table.h"

bool http_basic_parse(const char *text, uint8_t bytes[HTTP_BASIC_BYTES], struct credentials *c) {
  size_t n;
  if (strncasecmp(text, "Basic ", 6) != 0 ||
      base64_decode(text + 6 + strspn(text + 6, " "), HTTP_BASIC_BYTES, bytes, &n))
    return false;
  const uint8_t *colon = memchr(bytes, ':', n);
  if (!colon) return false;
  c->name = bytes, c->name_n = (size_t)(colon - bytes);
  c->password = colon + 1, c->password_n = n - c->name_n - 1;
  return true;
}

void http_login_cancel(struct http_caller *c) {
  if (c->proof) users_check_password_end(c->users, c->proof, NULL);
  c->proof = NULL;
}

/* Saves the user name for the audit log. An unknown name is left out, because it may be a password typed into the
 * wrong field. */
static void note_claim(struct http_caller *c, const struct credentials *given) {
  struct user_table *t = c->users ? users_table(c->users) : NULL;
  const struct user_record *u = user_is(t ? table_find(t, given->name, given->name_n) : NULL);
  snprintf(c->claimed, sizeof c->claimed, "%s", u ? u->name : "(unknown)");
  table_release(t);
}

static enum auth_result by_password(struct http_caller *c, const char *authorization, struct login *login) {
  uint8_t bytes[HTTP_BASIC_BYTES];
  struct credentials given = {.peer = c->peer};
  struct proof *proof = c->proof;
  enum auth_result v = AUTH_WRONG;
  c->proof = NULL;
  if (proof) return (v = users_check_password_end(c->users, proof, login)) == AUTH_PENDING ? AUTH_BUSY : v;
  if (http_basic_parse(authorization, bytes, &given)) {
    note_claim(c, &given);
    v = users_check_password(c->users, &given, login, c->ready, c->arg, &proof);
  }
  if (v == AUTH_PENDING) c->proof = proof;
  explicit_bzero(bytes, sizeof bytes);
  return v;
}

static enum http_verdict identify(struct http_caller *c, const char *authorization, struct login *login,
                                  const char **why) {
  if (!c->proof) c->claimed[0] = 0;
  if (!authorization) {
    *why = "authentication required: log in with the password or client certificate of a user who has the monitor "
           "permission";
    return c->certificate.kind == CERT_CLIENT && users_login_certificate(c->users, c->certificate.name, login)
               ? HTTP_ALLOWED
               : HTTP_UNKNOWN;
  }
  switch (by_password(c, authorization, login)) {
  case AUTH_OK: return HTTP_ALLOWED;
  case AUTH_PENDING: return HTTP_PENDING;
  case AUTH_BUSY: *why = "the node is busy checking other passwords; try again"; return HTTP_UNAVAILABLE;
  case AUTH_UNKNOWN: *why = "this node cannot read its user accounts yet; try again later"; return HTTP_UNAVAILABLE;
  default: *why = "wrong user or password, or the user is disabled"; return HTTP_UNKNOWN;
  }
}

enum http_verdict http_login(struct http_caller *c, const char *authorization, const char *url, const char **why) {
  struct login login = {0};
  enum http_verdict v = identify(c, authorization, &login, why);
  struct audit_event e = {.via = "http",
                          .address = c->peer,
                          .user = v == HTTP_ALLOWED ? login_name(&login)
                                  : c->claimed[0]   ? c->claimed
                                                    : NULL,
                          .certificate = c->certificate.kind == CERT_NONE ? NULL : c->certificate.name};
  if (v == HTTP_ALLOWED && login.id != c->recorded) {
    c->recorded = login.id;
    e.kind = AUDIT_LOGIN, e.event = "log-in";
    audit_record(c->audit, &e);
  }
  if (v == HTTP_ALLOWED && !users_allow(c->users, &login, PERM_MONITOR)) {
    v = HTTP_FORBIDDEN;
    *why = "this user does not have the monitor permission";
    e.user = login_name(&login);
  }
  if (v != HTTP_ALLOWED && v != HTTP_PENDING) {
    e.kind = AUDIT_REFUSAL, e.event = authorization && v != HTTP_FORBIDDEN ? "log-in-refused" : "refused";
    e.what = url, e.why = *why;
    audit_record(c->audit, &e);
  }
  login_end(&login);
  return v;
}
