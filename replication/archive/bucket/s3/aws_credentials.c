/* See aws_credentials.h. */
#include "replication/archive/bucket/s3/aws_credentials.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/archive/bucket/s3/aws_json.h"
#include "replication/archive/bucket/s3/aws_process.h"
#include "replication/archive/bucket/s3/s3_http.h"
#include "replication/archive/bucket/s3/s3_reply.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define REPLY_MAX ((size_t)2 * AWS_TOKEN_BYTES)
#define PROCESS_TIMEOUT_MS 60000u
#define REFRESH_BEFORE_S 300 /* EC2 offers new credentials at least five minutes before the old ones expire */
#define REFRESH_AGAIN_S 10   /* after a refresh that failed, or that returned expired credentials */
#define REFRESH_WITHOUT_EXPIRY_S 3600
#define ROLES_PATH "/latest/meta-data/iam/security-credentials/"

struct fetch {
  struct env *env;
  const struct bucket *owner;
  const struct s3_settings *settings;
  const struct aws_source *source;
  struct s3_http *http;
  struct buf header, form, reply; /* these hold secrets */
  struct s3_keys keys;
  int64_t expires_s;
  bool transient;
};

static void erase(struct buf *b) {
  if (b->data) explicit_bzero(b->data, b->cap);
  buf_free(b);
}

static struct aws_span without_trailing_space(const uint8_t *text, size_t n) {
  while (n && text[n - 1] <= ' ') n--;
  return (struct aws_span){(const char *)text, n};
}

/* The file is read for each refresh, because Kubernetes replaces the token. The caller erases `file`. */
static int read_token(struct fetch *f, struct buf *file, struct aws_span *token) {
  const int rc = env_read_file(f->env, f->source->token_file, AWS_TOKEN_BYTES, &file->data, &file->len);
  file->cap = file->len;
  *token = without_trailing_space(file->data, file->len);
  if (rc) return dw_fail_prefix(DW_IO, "cannot read the token file");
  return token->n ? DW_OK : dw_fail(DW_IO, "the token file %s is empty", f->source->token_file);
}

static int set_header(struct fetch *f, const char *name, struct aws_span value) {
  for (size_t i = 0; i < value.n; i++)
    if (value.at[i] < ' ' || value.at[i] > '~') return dw_fail(DW_IO, "the token is not printable ASCII on one line");
  const size_t n = strlen(name) + value.n + sizeof ": ";
  f->header.len = 0;
  const int rc = buf_reserve(&f->header, n);
  if (rc) return rc;
  snprintf((char *)f->header.data, n, "%s: %.*s", name, (int)value.n, value.at);
  f->header.len = n;
  return DW_OK;
}

/* Of an error reply only the code is shown, because the text may quote the token. */
static int refused(struct fetch *f, const struct s3_http_answer *a) {
  struct s3_error e = {0};
  if (f->source->kind == AWS_SOURCE_WEB_IDENTITY) sts_error_read(a->text.data, a->text.len, &e);
  for (const char *c = e.code; *c; c++)
    if (!isalpha((unsigned char)*c)) e.code[0] = 0;
  f->transient = s3_error_is_transient(a->status, e.code);
  return dw_fail(DW_IO, "the server answers %ld%s%s", a->status, e.code[0] ? " " : "", e.code);
}

/* Leaves the body of a 200 in f->reply. */
static int request(struct fetch *f, const char *method, const char *path, const void *body, size_t body_bytes) {
  char url[sizeof f->source->url + 256];
  struct s3_http_answer answer;
  snprintf(url, sizeof url, "%s%s", f->source->url, path);
  const struct s3_http_request r = {.method = method,
                                    .url = url,
                                    .headers = &f->header,
                                    .body = body,
                                    .body_bytes = body_bytes,
                                    .ca_bundle = f->settings->ca_bundle,
                                    .into = &f->reply,
                                    .keep = REPLY_MAX,
                                    .local = f->source->kind != AWS_SOURCE_WEB_IDENTITY};
  f->reply.len = 0;
  const int rc = s3_http_exchange(&f->http, f->owner, &r, &answer);
  f->transient = (rc == DW_IO || rc == DW_TIMEOUT) && !answer.lasting;
  return rc || answer.status == 200 ? rc : refused(f, &answer);
}

static int add_field(struct buf *form, const char *name, struct aws_span value) {
  int rc = buf_reserve(form, strlen(name) + 3 * value.n + sizeof "&=");
  if (rc) return rc;
  char *text = (char *)form->data;
  form->len += (size_t)snprintf(text + form->len, form->cap - form->len, "%s%s=", form->len ? "&" : "", name);
  for (size_t i = 0; i < value.n; i++) {
    const unsigned char c = (unsigned char)value.at[i];
    if (c && c < 128 && (isalnum(c) || strchr("-._~", c)))
      text[form->len++] = (char)c;
    else
      form->len += (size_t)snprintf(text + form->len, 4, "%%%02X", c);
  }
  return DW_OK;
}

/* AssumeRoleWithWebIdentity is not signed. The token goes in the body, which proxies and servers do not log. */
static int fetch_web_identity(struct fetch *f) {
  struct buf file = {0};
  struct aws_span token;
  int rc = read_token(f, &file, &token);
  if (rc == DW_OK) rc = add_field(&f->form, "Action", aws_span_of("AssumeRoleWithWebIdentity"));
  if (rc == DW_OK) rc = add_field(&f->form, "Version", aws_span_of("2011-06-15"));
  if (rc == DW_OK) rc = add_field(&f->form, "RoleArn", aws_span_of(f->source->role_arn));
  if (rc == DW_OK) rc = add_field(&f->form, "RoleSessionName", aws_span_of(f->source->session_name));
  if (rc == DW_OK) rc = add_field(&f->form, "WebIdentityToken", token);
  erase(&file);
  if (rc == DW_OK) rc = request(f, "POST", "", f->form.data, f->form.len);
  return rc ? rc : sts_credentials_read(f->reply.data, f->reply.len, &f->keys, &f->expires_s);
}

static int fetch_container(struct fetch *f) {
  struct buf file = {0};
  struct aws_span token = aws_span_of(f->source->authorization);
  int rc = f->source->token_file[0] ? read_token(f, &file, &token) : DW_OK;
  if (rc == DW_OK && token.n) rc = set_header(f, "authorization", token);
  erase(&file);
  return rc ? rc : request(f, "GET", "", NULL, 0);
}

/* IMDSv2: a session token, then the name of the role, then its credentials. */
static int fetch_instance(struct fetch *f) {
  char path[sizeof ROLES_PATH + 128];
  int rc = set_header(f, "x-aws-ec2-metadata-token-ttl-seconds", aws_span_of("300"));
  if (rc == DW_OK) rc = request(f, "PUT", "/latest/api/token", "", 0);
  if (rc == DW_OK) rc = set_header(f, "x-aws-ec2-metadata-token", without_trailing_space(f->reply.data, f->reply.len));
  if (rc) return rc;
  rc = request(f, "GET", ROLES_PATH, NULL, 0);
  if (rc) return dw_fail_prefix(rc, "cannot find the IAM role of this instance");
  const struct aws_span role = without_trailing_space(f->reply.data, f->reply.len);
  bool valid = role.n > 0 && role.n <= 128;
  for (size_t i = 0; valid && i < role.n; i++)
    valid = role.at[i] > ' ' && (isalnum((unsigned char)role.at[i]) || strchr("+=,.@_-", role.at[i]));
  if (!valid) return dw_fail(DW_IO, "the reply is not the name of an IAM role");
  snprintf(path, sizeof path, ROLES_PATH "%.*s", (int)role.n, role.at);
  return request(f, "GET", path, NULL, 0);
}

static int fetch(struct fetch *f) {
  static const char *const names[] = {[AWS_SOURCE_WEB_IDENTITY] = "STS with the web identity token",
                                      [AWS_SOURCE_PROCESS] = "credential_process",
                                      [AWS_SOURCE_CONTAINER] = "the container credentials endpoint",
                                      [AWS_SOURCE_INSTANCE] = "the instance metadata service"};
  const enum aws_source_kind kind = f->source->kind;
  int rc = buf_reserve(&f->reply, REPLY_MAX); /* growing it would leave copies of the secrets in freed memory */
  if (rc) return rc;
  if (kind == AWS_SOURCE_WEB_IDENTITY) {
    rc = fetch_web_identity(f);
  } else {
    rc = kind == AWS_SOURCE_CONTAINER ? fetch_container(f)
         : kind == AWS_SOURCE_INSTANCE
             ? fetch_instance(f)
             : aws_process_run(f->env, f->owner, f->source->command, PROCESS_TIMEOUT_MS, &f->reply);
    if (rc == DW_OK) rc = aws_json_read(f->reply.data, f->reply.len, kind, &f->keys, &f->expires_s);
  }
  if (rc == DW_OK || rc == DW_CLOSED) return rc;
  /* To the callers of a bucket, DW_CORRUPT would mean a damaged object. */
  return dw_fail_prefix(rc == DW_CORRUPT ? DW_IO : rc, "cannot get credentials from %s", names[kind]);
}

static int64_t next_refresh_s(int64_t now_s, int64_t expires_s) {
  const int64_t left_s = expires_s - now_s;
  if (!expires_s) return now_s + REFRESH_WITHOUT_EXPIRY_S;
  if (left_s <= 0) return now_s + REFRESH_AGAIN_S; /* our clock may be wrong, so the store decides */
  return expires_s - (left_s / 2 < REFRESH_BEFORE_S ? left_s / 2 : REFRESH_BEFORE_S);
}

static int refresh(struct aws_credentials *c, struct fetch *f, int64_t now_s, bool rejected) {
  const uint64_t began_ns = env_mono_ns(f->env);
  const int rc = fetch(f);
  now_s += (int64_t)((env_mono_ns(f->env) - began_ns) / NS_PER_S); /* a timeout takes up to a minute */
  if (rc == DW_OK) {
    c->keys = f->keys, c->expires_s = f->expires_s;
    c->refresh_s = next_refresh_s(now_s, c->expires_s);
    return DW_OK;
  }
  if (!c->keys.id[0] || (rc != DW_IO && rc != DW_TIMEOUT)) return rc;
  f->transient = true; /* the source has worked before, so the settings are right */
  /* The expiry time does not end the use of the cached keys: AWS extends their life while their source is down. */
  c->refresh_s = now_s + REFRESH_AGAIN_S;
  return rejected ? rc : DW_OK;
}

int aws_credentials_get(struct aws_credentials *c, struct env *env, const struct bucket *owner, int64_t now_s,
                        bool rejected, struct s3_settings *settings, bool *transient) {
  const struct aws_source *source = &settings->source;
  int rc = DW_OK;
  *transient = false;
  if (source->kind == AWS_SOURCE_VARIABLES || source->kind == AWS_SOURCE_PROFILE) return DW_OK;
  if (memcmp(&c->source, source, sizeof *source) != 0) {
    explicit_bzero(c, sizeof *c);
    c->source = *source;
  }
  if (rejected || now_s >= c->refresh_s) {
    struct fetch *f = calloc(1, sizeof *f);
    if (!f) return dw_fail_nomem(sizeof *f);
    f->env = env, f->owner = owner, f->settings = settings, f->source = source;
    rc = refresh(c, f, now_s, rejected);
    *transient = f->transient;
    s3_http_close(f->http);
    erase(&f->header);
    erase(&f->form);
    erase(&f->reply);
    explicit_bzero(&f->keys, sizeof f->keys);
    free(f);
  }
  if (rc == DW_OK) settings->keys = c->keys;
  return rc;
}
