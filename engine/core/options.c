/* dw_options: defaults, checks, and the engine's own copy. */
#include "engine/core/options.h"

#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/apply/delay.h"
#include "engine/core/engine.h"
#include "engine/settings/option_table.h"
#include "wal/base/status.h"

#define FIRST_BYTES (offsetof(dw_options, log_arg) + sizeof(void *)) /* of programs that hand over no size */

#define SET_DEFAULT(field, usual, ...) o->field = usual;
static void defaults(dw_options *o) {
  *o = (dw_options){.role = DW_PRIMARY, .mode = DW_ASYNC, .ack = DW_ACK_DURABLE, .durability = DW_DURABILITY_DISK};
  ENGINE_OPTIONS(SET_DEFAULT, SET_DEFAULT)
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

#define RANGE(field, usual, min, max, checked, ...) {#field, (uint64_t)o->field, (uint64_t)(min), max, checked},
static int options_check(const dw_options *o) {
  const struct {
    const char *name;
    uint64_t value, min, max;
    bool checked;
  } ranges[] = {
      {"role", (uint64_t)o->role, DW_PRIMARY, DW_FOLLOWER, true},
      {"mode", (uint64_t)o->mode, DW_ASYNC, DW_SYNC, true},
      {"ack", (uint64_t)o->ack, DW_ACK_RECEIVED, DW_ACK_APPLIED, true},
      {"durability", (uint64_t)o->durability, DW_DURABILITY_OS, DW_DURABILITY_DISK, true},
      {"evict", (uint64_t)o->evict, DW_EVICT_DEADLINE, DW_EVICT_UNUSED, true},
      {"tls", (uint64_t)o->tls, DW_TLS_DEFAULT, DW_TLS_REQUIRED, true},
      ENGINE_OPTIONS(RANGE, RANGE) /* heartbeat_ms is among them, and must be checked before the next row */
      {"peer_timeout_ms", o->peer_timeout_ms, 2ull * o->heartbeat_ms, 3600000, true},
  };
  for (size_t i = 0; i < sizeof ranges / sizeof *ranges; i++) {
    int rc = ranges[i].checked ? check_range(ranges[i].name, ranges[i].value, ranges[i].min, ranges[i].max) : DW_OK;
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

/* ---- options that cannot change ---- */

#define FIELD(name)                                                                                                    \
  { #name, offsetof(dw_options, name), sizeof(((dw_options *)0)->name) }
static const struct field {
  const char *name;
  size_t at, size;
} strings[] = {FIELD(region),         FIELD(listen),           FIELD(primary),   FIELD(repair_from), FIELD(peers),
               FIELD(client_address), FIELD(max_bytes_prefix), FIELD(tls_dir),   FIELD(tls_cert),    FIELD(tls_key),
               FIELD(tls_ca),         FIELD(tls_crl),          FIELD(tls_nodes), FIELD(archive),     FIELD(name)};
#define STRINGS (sizeof strings / sizeof *strings)

static const struct field fixed_values[] = {FIELD(role),
                                            FIELD(node_id),
                                            FIELD(acks),
                                            FIELD(segment_bytes),
                                            FIELD(block_cache_bytes),
                                            FIELD(memtable_bytes),
                                            FIELD(heartbeat_ms),
                                            FIELD(peer_timeout_ms),
                                            FIELD(stay_follower),
                                            FIELD(auto_rejoin),
                                            FIELD(log),
                                            FIELD(log_arg),
                                            FIELD(record_cache_bytes),
                                            FIELD(evict),
                                            FIELD(max_bytes),
                                            FIELD(tls),
                                            FIELD(may_follow),
                                            FIELD(may_follow_arg),
                                            FIELD(archive_ms),
                                            FIELD(apply_delay_ms),
                                            FIELD(memory_bytes),
                                            FIELD(on_role_change),
                                            FIELD(on_role_change_arg)};

/* The one allocation behind a copy of the options. `text` holds the strings in the order of `strings`. The first is
 * `region`, which is never NULL, so the copy leads back here. */
struct storage {
  dw_options given; /* as the program passed them; their strings may have been freed */
  char text[];
};

static struct storage *storage_of(const dw_options *copy) {
  return (struct storage *)(uintptr_t)(copy->region - offsetof(struct storage, text));
}

static const char *string_of(const dw_options *o, const struct field *f) {
  return *(const char *const *)(const void *)((const char *)o + f->at);
}

static bool same_bytes(const dw_options *a, const dw_options *b, const struct field *f) {
  return memcmp((const char *)a + f->at, (const char *)b + f->at, f->size) == 0;
}

static bool same_text(const char *wanted, const char *opened) {
  return wanted && strcmp(wanted, opened ? opened : "") == 0;
}

static void add_name(const struct field *f, char names[OPTIONS_KEPT_BYTES]) {
  const size_t n = strlen(names);
  snprintf(names + n, OPTIONS_KEPT_BYTES - n, "%s%s", n ? ", " : "", f->name);
}

void options_set_given(const dw_options *copy, const dw_options *given) {
  storage_of(copy)->given = *given;
}

void options_list_fixed_changes(const dw_options *copy, const dw_options *wanted, char names[OPTIONS_KEPT_BYTES]) {
  const dw_options *given = &storage_of(copy)->given;
  names[0] = 0;
  for (const struct field *f = fixed_values; f < fixed_values + sizeof fixed_values / sizeof *f; f++)
    if (!same_bytes(wanted, given, f)) add_name(f, names);
  for (const struct field *f = strings; f < strings + STRINGS; f++)
    if (!same_bytes(wanted, given, f) && !same_text(string_of(wanted, f), string_of(copy, f))) add_name(f, names);
}

/* ---- the engine's copy ---- */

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
  dw_options given;
  dw_options_init(&given);
  if (src) given = *src;
  dw_options o = given;
  const int rc = options_normalize(&o);
  if (rc) return rc;
  size_t bytes = sizeof(struct storage);
  for (const struct field *f = strings; f < strings + STRINGS; f++)
    if (string_of(&o, f)) bytes += strlen(string_of(&o, f)) + 1;
  struct storage *s = malloc(bytes);
  if (!s) return dw_fail_nomem(bytes);
  s->given = given;
  *dst = o;
  char *next = s->text;
  for (const struct field *f = strings; f < strings + STRINGS; f++) {
    if (!string_of(&o, f)) continue;
    memcpy((char *)dst + f->at, (const void *)&next, sizeof next);
    next = stpcpy(next, string_of(&o, f)) + 1;
  }
  return DW_OK;
}

void options_free(dw_options *o) {
  if (o->region) free(storage_of(o));
}
