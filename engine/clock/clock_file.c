/* See clock_file.h. The bytes are time:u64 mono:u64 wall:u64 boot_id:16 and their XXH3:u64. */
#include "engine/clock/clock_file.h"

#include <stdlib.h>
#include <string.h>

#include "engine/clock/cluster_time_internal.h"
#include "engine/clock/primary_clock.h"
#include "engine/core/internal.h"
#include "wal/base/bytes.h"
#include "wal/base/hash.h"

#define RECORD_AT 256u /* after the bytes of lease_end.c and applied_lsn_file.c */
#define RECORD_BYTES 48u
#define TOLERANCE_NS 10000000u /* less than a restart takes */

uint64_t clock_file_time(const struct saved_clock *record, uint64_t mono, uint64_t wall) {
  const uint64_t by_mono = mono > record->mono ? mono - record->mono : 0;
  const uint64_t by_wall = wall > record->wall ? wall - record->wall : 0;
  return record->time ? record->time + (by_mono < by_wall ? by_mono : by_wall) : 0;
}

/* Format 1 has no expiry, and a delayed follower expires keys by the commits that it shows. */
static bool uses_record(dw_engine *e) {
  return e->lock && !e->opt.apply_delay_ms && engine_format(e) >= BATCH_NEWER_BLOCK;
}

/* Returns false if the system does not provide a boot id. */
static bool boot_id(dw_engine *e, uint8_t id[16]) {
  return e->env->ops->boot_id && e->env->ops->boot_id(e->env, id);
}

static bool read_record(dw_engine *e, struct saved_clock *record, bool *same_boot) {
  uint8_t bytes[RECORD_BYTES], boot[16];
  struct env_file *f = NULL;
  size_t got = 0;
  char *path = path_join(e->dir, "LOCK");
  const bool read = path && e->env->ops->open(e->env, path, ENV_READ, &f) == DW_OK &&
                    e->env->ops->pread(f, RECORD_AT, bytes, sizeof bytes, &got) == DW_OK && got == sizeof bytes;
  if (f) e->env->ops->close(f);
  free(path);
  if (!read || get_u64(bytes + 40) != hash64(bytes, 40)) return false;
  *same_boot = boot_id(e, boot) && memcmp(boot, bytes + 24, sizeof boot) == 0;
  *record = (struct saved_clock){get_u64(bytes), get_u64(bytes + 8), get_u64(bytes + 16)};
  return true;
}

void clock_file_load(dw_engine *e) {
  struct saved_clock record;
  bool same_boot;
  e->time->file_loaded = true;
  if (is_primary(e) || !uses_record(e) || !read_record(e, &record, &same_boot)) return;
  const uint64_t mono = engine_now_ns(e), wall = e->env->ops->wall_ns(e->env);
  if (!same_boot) record = (struct saved_clock){record.time, mono, wall};
  pthread_mutex_lock(&e->time->mu);
  if (!e->time->frozen) primary_clock_block(&e->time->primary, clock_file_time(&record, mono, wall), mono);
  atomic_store_explicit(&e->time->now_until_ns, 0, memory_order_release);
  pthread_mutex_unlock(&e->time->mu);
  if (same_boot) e->time->saved = record;
}

void clock_file_save(dw_engine *e, bool closing) {
  uint8_t bytes[RECORD_BYTES];
  if (!e->time->file_loaded || !uses_record(e)) return;
  pthread_mutex_lock(&e->time->mu);
  struct saved_clock record = {.mono = engine_now_ns(e), .wall = e->env->ops->wall_ns(e->env)};
  record.time = e->time->frozen ? 0 : primary_clock_now(&e->time->primary, record.mono);
  pthread_mutex_unlock(&e->time->mu);
  const uint64_t saved = clock_file_time(&e->time->saved, record.mono, record.wall);
  /* Closing always writes: after a reboot only the saved time itself counts. */
  if (!closing && (record.time > saved ? record.time - saved : saved - record.time) <= TOLERANCE_NS) return;
  put_u64(bytes, record.time);
  put_u64(bytes + 8, record.mono);
  put_u64(bytes + 16, record.wall);
  if (!boot_id(e, bytes + 24)) memset(bytes + 24, 0, 16);
  put_u64(bytes + 40, hash64(bytes, 40));
  disk_begin(e, DISK_TOUCH);
  if (env_pwrite(e->env, e->lock, RECORD_AT, bytes, sizeof bytes) == DW_OK) e->time->saved = record;
  disk_end(e, DISK_TOUCH);
}
