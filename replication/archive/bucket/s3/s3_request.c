/* See s3_request.h. */
#include "replication/archive/bucket/s3/s3_request.h"

#include <stdio.h>
#include <stdlib.h>

#include "replication/archive/bucket/s3/s3_reply.h"
#include "wal/base/service/backoff.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define PAUSE_FIRST_MS 100u
#define PAUSE_MAX_MS 5000u
#define PAUSE_SLICE_MS 20u
#define NOTICE_FIRST_MS 1000u /* shorter outages are not reported */
#define NOTICE_EVERY_MS 10000u
#define SKEW_S 240        /* S3 allows 15 minutes, other stores 5 */
#define CORRECTIONS_MAX 3 /* clock and region corrections per request; they do not count as attempts */

enum next_step { GIVE_UP, PAUSE_AND_REPEAT, REPEAT_CORRECTED, REPEAT_WITH_NEW_KEYS };

struct call {
  struct s3_store *store;
  const struct s3_request *request;
  struct s3_settings settings;
  struct s3_digests digests;
  struct s3_address address;
  struct s3_http_answer answer;
  int64_t signed_s;
  enum next_step next;
  bool rejected;                 /* the store rejected the credentials, and no refresh has succeeded since */
  bool refreshed;                /* the credentials were refreshed because the store rejected them */
  uint64_t failed_ms, notice_ms; /* monotonic: the first failure, and the last notice; 0: none */
};

static const char *region_of(const struct call *c) {
  return c->store->region[0] ? c->store->region : c->settings.region;
}

static const char *upload_header(const struct call *c, const char *value) {
  return c->request->body && value[0] ? value : NULL;
}

static int exchange(struct call *c) {
  struct s3_store *s = c->store;
  const struct s3_request *r = c->request;
  char path[sizeof c->address.path + sizeof s->prefix + BUCKET_NAME_MAX + 1];
  c->address = s3_address(&c->settings, region_of(c), s->name);
  if (r->object)
    snprintf(path, sizeof path, "%s/%s%s", c->address.path, s->prefix, r->object);
  else
    snprintf(path, sizeof path, "%s", c->address.path[0] ? c->address.path : "/");
  c->signed_s = (int64_t)env_wall_s(s->env) + s->ahead_s;
  /* For a request with a body, libcurl would add its own Content-Type, and Ceph rejects one that is not signed. */
  const struct s3_pair given[] = {
      {"range", r->range},
      {"content-type", r->body ? "application/octet-stream" : NULL},
      {"content-md5", r->body && c->digests.md5[0] ? c->digests.md5 : NULL},
      {"x-amz-server-side-encryption", upload_header(c, c->settings.encryption)},
      {"x-amz-server-side-encryption-aws-kms-key-id", upload_header(c, c->settings.kms_key_id)},
      {"x-amz-storage-class", upload_header(c, c->settings.storage_class)},
      {0}};
  const struct s3_unsigned request = {r->method,    c->address.host,   path,       r->query, given, c->digests.sha256,
                                      region_of(c), &c->settings.keys, c->signed_s};
  struct buf url = {0}, headers = {0};
  const char *scheme = c->settings.plain ? "http://" : "https://";
  int rc = buf_append(&url, scheme, strlen(scheme));
  if (rc == DW_OK) rc = buf_append(&url, c->address.host, strlen(c->address.host));
  if (rc == DW_OK) rc = s3_sign(&request, &url, &headers);
  if (r->into) r->into->len = 0;
  const struct s3_http_request http = {r->method,     (const char *)url.data,
                                       &headers,      r->body,
                                       r->body_bytes, c->settings.ca_bundle,
                                       r->into,       r->skip,
                                       r->keep,       false};
  if (rc == DW_OK) rc = s3_http_exchange(&s->http, &s->bucket, &http, &c->answer);
  buf_free(&url);
  buf_free(&headers);
  return rc;
}

static bool among(const char *code, const char *const *codes) {
  while (*codes && strcmp(*codes, code) != 0) codes++;
  return *codes;
}

static bool is_expired(const char *code) {
  return among(code, (const char *const[]){"ExpiredToken", "ExpiredTokenException", "TokenRefreshRequired", NULL});
}

static enum next_step after_refusal(const struct call *c, const char *code) {
  static const char *const rejected[] = {"InvalidAccessKeyId", "InvalidToken", "InvalidTokenId",
                                         "SignatureDoesNotMatch", NULL};
  if (s3_error_is_transient(c->answer.status, code)) return PAUSE_AND_REPEAT;
  if (c->settings.source.kind == AWS_SOURCE_VARIABLES) return GIVE_UP; /* nothing renews them */
  if (is_expired(code) && c->refreshed) return PAUSE_AND_REPEAT;
  /* Not every store has a code of its own for expired keys. */
  const int64_t expires_s = c->store->credentials.expires_s;
  const bool denied_after_expiry = expires_s && c->signed_s >= expires_s && strcmp(code, "AccessDenied") == 0;
  return !c->refreshed && (is_expired(code) || denied_after_expiry || among(code, rejected)) ? REPEAT_WITH_NEW_KEYS
                                                                                             : GIVE_UP;
}

static bool is_full(long status, const char *code) {
  static const char *const codes[] = {"QuotaExceeded", "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded", NULL};
  return status == 507 || among(code, codes);
}

/* The first two are GCS's codes, the third is R2's. */
static bool is_locked(const char *code) {
  static const char *const codes[] = {"RetentionPolicyNotMet", "ObjectUnderActiveHold", "ObjectLockedByBucketPolicy",
                                      NULL};
  return among(code, codes);
}

/* Corrects the region or the clock offset from an error response. Returns true if either was corrected. */
static bool correct(struct call *c, const struct s3_error *e) {
  struct s3_store *s = c->store;
  const struct s3_http_answer *a = &c->answer;
  const char *region = a->region[0] ? a->region : e->region;
  bool corrected = false;
  if ((a->status == 301 || a->status == 307 || a->status == 400) && s3_region_valid(region) &&
      strcmp(region, region_of(c)) != 0) {
    snprintf(s->region, sizeof s->region, "%s", region);
    corrected = true;
  }
  if ((a->status == 400 || a->status == 401 || a->status == 403) && a->date_s &&
      llabs(a->date_s - c->signed_s) > SKEW_S) {
    s->ahead_s = a->date_s - (int64_t)env_wall_s(s->env);
    corrected = true;
  }
  return corrected;
}

/* Some stores quote the request in errors. Only the start of the secret is searched for, because the text may be
 * truncated. */
static bool quotes(const char *text, const char *secret) {
  return secret[0] && memmem(text, strlen(text), secret, strnlen(secret, 8));
}

static int refused(struct call *c, struct s3_error *e) {
  const long status = c->answer.status;
  const struct s3_keys *keys = &c->settings.keys;
  if (status == 404 && c->request->object && strcmp(e->code, "NoSuchKey") == 0)
    return dw_fail(DW_NOT_FOUND, "the object does not exist");
  const bool full = is_full(status, e->code);
  if (!full) c->next = correct(c, e) ? REPEAT_CORRECTED : after_refusal(c, e->code);
  c->rejected = c->next == REPEAT_WITH_NEW_KEYS || is_expired(e->code);
  if (quotes(e->code, keys->secret) || quotes(e->code, keys->token)) e->code[0] = 0;
  if (quotes(e->message, keys->secret) || quotes(e->message, keys->token)) e->message[0] = 0;
  snprintf(c->store->bucket.refusal, sizeof c->store->bucket.refusal, "%s", e->code);
  return dw_fail(full                 ? DW_NO_SPACE
                 : is_locked(e->code) ? DW_LOCKED
                                      : DW_IO,
                 "%s answers %ld%s%s%s%s", c->address.host, status, e->code[0] ? " " : "", e->code,
                 e->message[0] ? ": " : "", e->message);
}

static int read_settings(struct call *c) {
  struct s3_store *s = c->store;
  bool transient = false;
  int rc = s3_settings_read(s->env, getenv, &c->settings);
  if (rc == DW_OK)
    rc = aws_credentials_get(&s->credentials, s->env, &s->bucket, (int64_t)env_wall_s(s->env) + s->ahead_s, c->rejected,
                             &c->settings, &transient);
  if (rc == DW_OK) c->rejected = false;
  if (rc && transient) c->next = PAUSE_AND_REPEAT;
  return rc;
}

/* A store that does not know the header stores the object in the clear and reports success. */
static int check_encrypted(const struct call *c) {
  const char *wanted = upload_header(c, c->settings.encryption);
  if (!wanted || strcmp(wanted, c->answer.encryption) == 0) return DW_OK;
  return dw_fail(DW_IO,
                 "%s stored the object but did not confirm the encryption %s. Enable it in the store, or remove the "
                 "settings server_side_encryption and sse_kms_key_id",
                 c->address.host, wanted);
}

static int attempt(struct call *c) {
  const struct s3_request *r = c->request;
  const struct s3_http_answer *a = &c->answer;
  struct s3_error error = {0};
  c->next = GIVE_UP;
  c->store->bucket.refusal[0] = 0;
  int rc = read_settings(c);
  if (rc) return rc;
  rc = exchange(c);
  if (rc == DW_IO || rc == DW_TIMEOUT) {
    if (!a->lasting) c->next = PAUSE_AND_REPEAT;
    return dw_fail_prefix(rc, "no answer from %s", c->address.host);
  }
  if (rc) return rc;
  if (a->status / 100 != 2 && !(a->status == 416 && r->range)) {
    s3_error_read(a->text.data, a->text.len, &error);
    return refused(c, &error);
  }
  /* An object may contain anything, even an XML error, but a real object has an ETag. */
  const struct buf *body = r->into ? r->into : &a->text;
  if (a->status == 200 && !(r->range && a->has_etag) && s3_error_read(body->data, body->len, &error))
    return refused(c, &error);
  rc = r->accept ? r->accept(r, a) : DW_OK;
  if (rc != DW_CORRUPT) return rc ? rc : check_encrypted(c);
  c->next = PAUSE_AND_REPEAT;
  return dw_fail_prefix(DW_IO, "%s answers %ld", c->address.host, a->status);
}

static int name_request(const struct call *c, int rc) {
  const struct s3_request *r = c->request;
  const char *url = c->store->bucket.url;
  return r->object ? dw_fail_prefix(rc, "%s %s/%s", r->method, url, r->object) : dw_fail_prefix(rc, "listing %s", url);
}

static uint64_t outage_wait_ms(const struct call *c) {
  return c->store->bucket.outage.waiting ? c->settings.outage_wait_ms : 0;
}

/* Reports the failure that is in this thread's message, if a notice is due. */
static int give_notice(struct call *c, unsigned failures) {
  const struct bucket_outage *outage = &c->store->bucket.outage;
  const uint64_t now = env_mono_ms(c->store->env), waited = now - c->failed_ms;
  char line[sizeof(struct dw_message) + 100];
  if (waited >= outage_wait_ms(c) || waited < NOTICE_FIRST_MS || (c->notice_ms && now - c->notice_ms < NOTICE_EVERY_MS))
    return DW_OK;
  c->notice_ms = now;
  name_request(c, DW_IO);
  snprintf(line, sizeof line, "retrying for up to %llu s more (attempt %u failed): %s",
           (unsigned long long)(outage_wait_ms(c) - waited + 999) / 1000, failures, dw_error_keep().text);
  return outage->waiting(outage->arg, line);
}

static int pause_after(struct call *c, unsigned failures, uint64_t ms) {
  const struct s3_store *s = c->store;
  uint32_t random = 0;
  int rc = give_notice(c, failures);
  (void)s->env->ops->random(s->env, &random, sizeof random); /* on failure, the shortest pause is used */
  for (const uint64_t until = env_mono_ms(s->env) + ms / 2 + random % (ms / 2);
       rc == DW_OK && env_mono_ms(s->env) < until;) {
    sleep_ms(PAUSE_SLICE_MS);
    rc = bucket_keep_waiting(&s->bucket);
  }
  return rc;
}

static int attempts(struct call *c) {
  struct backoff backoff = {0};
  for (unsigned failures = 0, corrections = 0;;) {
    int rc = attempt(c);
    if (c->next == GIVE_UP) return rc;
    if (c->next == REPEAT_CORRECTED && corrections++ < CORRECTIONS_MAX) continue;
    if (c->next == REPEAT_WITH_NEW_KEYS) {
      c->refreshed = true;
      continue;
    }
    if (failures++ == 0) c->failed_ms = env_mono_ms(c->store->env);
    if (failures >= c->settings.attempts && env_mono_ms(c->store->env) - c->failed_ms >= outage_wait_ms(c))
      return failures > 1 ? dw_fail_prefix(rc, "tried %u times", failures) : rc;
    if ((rc = pause_after(c, failures, backoff_next(&backoff, PAUSE_FIRST_MS, PAUSE_MAX_MS)))) return rc;
  }
}

int s3_request(struct s3_store *s, const struct s3_request *r) {
  struct call *c = calloc(1, sizeof *c);
  if (!c) return dw_fail_nomem(sizeof *c);
  c->store = s, c->request = r;
  int rc = s3_xml_load(); /* without it, no error code would be recognized */
  if (rc == DW_OK) rc = s3_digests(r->body ? r->body : "", r->body_bytes, &c->digests);
  if (rc == DW_OK) rc = attempts(c);
  if (rc != DW_OK && rc != DW_CLOSED) name_request(c, rc);
  explicit_bzero(&c->settings, sizeof c->settings);
  free(c);
  return rc;
}
