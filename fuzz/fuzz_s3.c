/* Fuzzes the replies of an S3 store and the AWS settings files. An accepted page is sorted and within its bounds; an
 * error is printable; no setting can end a header or redirect a URL. No connection is made. */
#include "fuzz/support/fuzz.h"
#include "replication/archive/bucket/s3/aws_json.h"
#include "replication/archive/bucket/s3/s3_reply.h"
#include "replication/archive/bucket/s3/s3_settings.h"
#include "replication/util/text.h"
#include "tests/support/faults/mem_env.h"

static char *variable(const char *name) {
  return strcmp(name, "HOME") == 0 ? "home" : NULL;
}

static bool printable(const char *text) {
  return text_is_utf8(text, strlen(text));
}

static void as_settings(const uint8_t *data, size_t size) {
  static struct s3_settings s;
  struct mem_env *files = mem_env_create();
  const uint8_t *split = size ? memchr(data, '\f', size) : NULL; /* a form feed begins the credentials file */
  const size_t config_bytes = split ? (size_t)(split - data) : size;
  mem_env_put(files, "home/.aws/config", data, config_bytes);
  if (split) mem_env_put(files, "home/.aws/credentials", split + 1, size - config_bytes - 1);
  if (s3_settings_read(mem_env_env(files), variable, &s) == DW_OK) {
    const struct s3_address a = s3_address(&s, s.region, "pay");
    CHECK(s.source.kind != AWS_SOURCE_PROFILE || (s.keys.id[0] && s.keys.secret[0]));
    CHECK(printable(s.kms_key_id) && printable(s.storage_class) && printable(s.source.url));
    CHECK(printable(s.keys.id) && printable(s.keys.token) && s.attempts >= 1);
    CHECK(printable(a.host) && !strpbrk(a.host, " /@?#") && printable(a.path) && !strpbrk(a.path, " ?#"));
  }
  mem_env_destroy(files);
}

static void as_credentials(const uint8_t *data, size_t size) {
  static struct s3_keys keys;
  struct s3_error error;
  int64_t expires_s;
  sts_error_read(data, size, &error);
  CHECK(printable(error.code));
  if (sts_credentials_read(data, size, &keys, &expires_s) == DW_OK ||
      aws_json_read(data, size, size % 2 ? AWS_SOURCE_PROCESS : AWS_SOURCE_CONTAINER, &keys, &expires_s) == DW_OK)
    CHECK(keys.id[0] && keys.secret[0] && printable(keys.id) && printable(keys.token) && expires_s >= 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  struct s3_error error;
  struct s3_page page;
  const bool is_error = s3_error_read(data, size, &error);
  CHECK(printable(error.code) && printable(error.message) && printable(error.region));
  if (s3_page_read(data, size, &page) == DW_OK) {
    CHECK(!is_error && (!page.next || page.next[0]));
    for (size_t i = 0; i < page.count; i++) {
      CHECK(page.entries[i].name[0] && strlen(page.entries[i].name) <= S3_KEY_MAX);
      CHECK(i == 0 || strcmp(page.entries[i - 1].name, page.entries[i].name) <= 0);
    }
    s3_page_free(&page);
  }
  as_credentials(data, size);
  as_settings(data, size);
  return 0;
}
