/* dw_options: defaults, checks, and the engine's own copy. */
#include "engine/core/options.h"

#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include "engine/apply/delay.h"
#include "engine/core/engine.h"
#include "wal/base/status.h"

#define FIRST_BYTES (offsetof(dw_options, log_arg) + sizeof(void *)) /* of programs that hand over no size */

static void defaults(dw_options *o) {
  *o = (dw_options){
      .role = DW_PRIMARY,
      .mode = DW_ASYNC,
      .ack = DW_ACK_DURABLE,
      .acks = 1,
      .ack_timeout_ms = 10000,
      .durability = DW_DURABILITY_DISK,
      .sync_interval_ms = 1000,
      .segment_bytes = 64u << 20,
      .retain_bytes = 1u << 30,
      .retain_ms = 24u * 3600u * 1000u,
      .block_cache_bytes = 64u << 20,
      .memtable_bytes = 64u << 20,
      .zstd_level = 1,
      .heartbeat_ms = 500,
      .peer_timeout_ms = 5000,
      .scrub_bytes_per_s = 4u << 20,
      .scrub_interval_ms = 24u * 3600u * 1000u,
      .priority = DEFAULT_PRIORITY,
      .token_ms = 24u * 3600u * 1000u,
      .token_bytes = 64u << 20,
      .archive_ms = 5000,
  };
}

void dw_options_init_sized(dw_options *o, size_t size) {
  dw_options all;
  if (!o) return;
  defaults(&all);
  memset(o, 0, size);
  memcpy(o, &all, size < sizeof all ? size : sizeof all);
}

void(dw_options_init)(dw_options *o) {
  dw_options_init_sized(o, FIRST_BYTES);
}

int options_whole(dw_options *whole, const dw_options *given, size_t size) {
  if (size < FIRST_BYTES)
    return dw_fail(DW_INVALID, "the struct size passed for dw_options is %zu bytes, but must be at least %zu", size,
                   FIRST_BYTES);
  defaults(whole);
  for (size_t i = sizeof *whole; i < size; i++)
    if (((const char *)given)[i])
      return dw_fail(DW_UNSUPPORTED,
                     "the program sets an option that this version of the library (%s) does not support; use the newer "
                     "library that the program was built with",
                     dw_version());
  memcpy(whole, given, size < sizeof *whole ? size : sizeof *whole);
  return DW_OK;
}

size_t options_first_bytes(void) {
  return FIRST_BYTES;
}

static int check_range(const char *name, uint64_t value, uint64_t min, uint64_t max) {
  if (value >= min && value <= max) return DW_OK;
  return dw_fail(DW_INVALID, "option %s is %llu, but must be between %llu and %llu", name, (unsigned long long)value,
                 (unsigned long long)min, (unsigned long long)max);
}

static int options_check(const dw_options *o) {
  const struct {
    const char *name;
    uint64_t value, min, max;
  } ranges[] = {
      {"role", (uint64_t)o->role, DW_PRIMARY, DW_FOLLOWER},
      {"mode", (uint64_t)o->mode, DW_ASYNC, DW_SYNC},
      {"ack", (uint64_t)o->ack, DW_ACK_RECEIVED, DW_ACK_APPLIED},
      {"acks", o->acks, 1, DW_MAX_ACKS},
      {"ack_timeout_ms", o->ack_timeout_ms, 1, 86400000},
      {"durability", (uint64_t)o->durability, DW_DURABILITY_OS, DW_DURABILITY_DISK},
      {"sync_interval_ms", o->sync_interval_ms, 1, 3600000},
      {"segment_bytes", o->segment_bytes, WAL_MIN_SEGMENT_BYTES, 4ull << 30},
      {"memtable_bytes", o->memtable_bytes, 65536, 16ull << 30},
      {"heartbeat_ms", o->heartbeat_ms, 10, 60000},
      {"scrub_bytes_per_s", o->scrub_bytes_per_s, 0, 1ull << 40},
      {"scrub_interval_ms", o->scrub_interval_ms, 1, 3650ull * 24 * 3600 * 1000},
      {"token_ms", o->token_ms, 60000, 3650ull * 24 * 3600 * 1000},
      {"token_bytes", o->token_bytes, 0, 1ull << 50},
      {"evict", (uint64_t)o->evict, DW_EVICT_DEADLINE, DW_EVICT_UNUSED},
      {"tls", (uint64_t)o->tls, DW_TLS_DEFAULT, DW_TLS_REQUIRED},
      {"apply_delay_ms", o->apply_delay_ms, 0, 366ull * 24 * 3600 * 1000},
      {"max_bytes", o->max_bytes, 0, 1ull << 50},
      {"archive_ms", o->archive_ms, 20, 60000},
      {"catch_up_bytes_per_s", o->catch_up_bytes_per_s, 0, 1ull << 40},
      {"peer_timeout_ms", o->peer_timeout_ms, 2ull * o->heartbeat_ms, 3600000},
  };
  for (size_t i = 0; i < sizeof ranges / sizeof *ranges; i++) {
    int rc = check_range(ranges[i].name, ranges[i].value, ranges[i].min, ranges[i].max);
    if (rc) return rc;
  }
  if (o->zstd_level < -5 || o->zstd_level > 19)
    return dw_fail(DW_INVALID, "option zstd_level is %d, but must be between -5 and 19", o->zstd_level);
  if (o->region && strlen(o->region) >= DW_REGION_BYTES)
    return dw_fail(DW_INVALID, "option region is longer than %d bytes", DW_REGION_BYTES - 1);
  if (o->client_address && strlen(o->client_address) >= DW_ADDRESS_BYTES)
    return dw_fail(DW_INVALID, "option client_address is longer than %d bytes", DW_ADDRESS_BYTES - 1);
  if (o->max_bytes_prefix && strlen(o->max_bytes_prefix) > DW_MAX_PREFIX_BYTES)
    return dw_fail(DW_INVALID, "option max_bytes_prefix is longer than %u bytes", DW_MAX_PREFIX_BYTES);
  if (o->primary && o->role == DW_PRIMARY)
    return dw_fail(
        DW_INVALID,
        "option primary is set ('%s'), but role is DW_PRIMARY; set role to DW_FOLLOWER or leave primary unset",
        o->primary);
  return DW_OK;
}

/* What the engine has copies of. */
#define FIELD(name)                                                                                                    \
  { #name, offsetof(dw_options, name), sizeof(((dw_options *)0)->name) }
static const struct field {
  const char *name;
  size_t at, size;
} strings[] = {FIELD(region),         FIELD(listen),           FIELD(primary),   FIELD(repair_from), FIELD(peers),
               FIELD(client_address), FIELD(max_bytes_prefix), FIELD(tls_dir),   FIELD(tls_cert),    FIELD(tls_key),
               FIELD(tls_ca),         FIELD(tls_crl),          FIELD(tls_nodes), FIELD(archive),     FIELD(name)};

static const char **string_of(dw_options *o, size_t i) {
  return (const char **)(void *)((char *)o + strings[i].at);
}

static const struct field fixed_numbers[] = {FIELD(node_id),
                                             FIELD(acks),
                                             FIELD(segment_bytes),
                                             FIELD(block_cache_bytes),
                                             FIELD(memtable_bytes),
                                             FIELD(heartbeat_ms),
                                             FIELD(peer_timeout_ms),
                                             FIELD(auto_rejoin),
                                             FIELD(record_cache_bytes),
                                             FIELD(evict),
                                             FIELD(max_bytes),
                                             FIELD(tls),
                                             FIELD(archive_ms),
                                             FIELD(apply_delay_ms),
                                             FIELD(memory_bytes)};

static int refuse_change(const char *name) {
  return dw_fail(DW_INVALID, "nothing was changed: option %s cannot change while the engine is open", name);
}

int options_check_fixed(const dw_options *opened, const dw_options *wanted) {
  dw_options usual, now = *opened, next = *wanted;
  defaults(&usual);
  for (size_t i = 0; i < sizeof fixed_numbers / sizeof *fixed_numbers; i++) {
    const size_t at = fixed_numbers[i].at, size = fixed_numbers[i].size;
    const char *value = (const char *)wanted + at;
    if (memcmp(value, (const char *)opened + at, size) != 0 && memcmp(value, (const char *)&usual + at, size) != 0)
      return refuse_change(fixed_numbers[i].name);
  }
  next.primary = NULL; /* a role change or the coordinator may have overridden it at open */
  for (size_t i = 0; i < sizeof strings / sizeof *strings; i++)
    if (*string_of(&next, i) && !*string_of(&now, i)) return refuse_change(strings[i].name);
  return DW_OK;
}

static int copy_string(const char **s) {
  if (!*s) return DW_OK;
  size_t n = strlen(*s) + 1;
  *s = strdup(*s);
  return *s ? DW_OK : dw_fail_nomem(n);
}

int options_normalize(dw_options *o) {
  if (o->mode == DW_MODE_DEFAULT) o->mode = DW_ASYNC;
  if (o->ack == DW_ACK_DEFAULT) o->ack = DW_ACK_DURABLE;
  if (o->durability == DW_DURABILITY_DEFAULT) o->durability = DW_DURABILITY_DISK;
  if (!o->region) o->region = "";
  if (o->retain_ms > UINT64_MAX / 1000000u) o->retain_ms = UINT64_MAX / 1000000u; /* for ever */
  o->priority = delay_priority(o);
  return options_check(o);
}

int options_copy(dw_options *dst, const dw_options *src) {
  dw_options o;
  dw_options_init(&o);
  if (src) o = *src;
  int rc = options_normalize(&o);
  if (rc) return rc;
  for (size_t i = 0; i < sizeof strings / sizeof *strings; i++) {
    rc = copy_string(string_of(&o, i));
    if (rc) {
      while (i-- > 0) free((char *)(uintptr_t)*string_of(&o, i));
      return rc;
    }
  }
  *dst = o;
  return DW_OK;
}

void options_free(dw_options *o) {
  for (size_t i = 0; i < sizeof strings / sizeof *strings; i++) free((char *)(uintptr_t)*string_of(o, i));
}
