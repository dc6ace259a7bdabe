/* See clock_file.h. The bytes are time:u64 mono:u64 wall:u64 boot_id:16 and their XXH3:u64. */
#include "engine/clock/clock_file.h"

#include <stdlib.h>
#include <string.h>

#include "engine/clock/cluster_time_internal.h"
#include "engine/clock/primary_clock.h"
#include "engine/core/internal.h"
#include "wal/base/bytes.h"
#include "wal/base/hash.h"

#define NOTE_AT 256u /* after the bytes of lease_end.c and applied_lsn_file.c */
#define NOTE_BYTES 48u
#define TOLERANCE_NS 10000000u /* less than a restart takes */

uint64_t clock_note_time(const struct clock_note *note, uint64_t mono, uint64_t wall) {
  const uint64_t by_mono = mono > note->mono ? mono - note->mono : 0;
  const uint64_t by_wall = wall > note->wall ? wall - note->wall : 0;
  return note->time ? note->time + (by_mono < by_wall ? by_mono : by_wall) : 0;
}

/* Format 1 has no expiry, and a delayed follower expires keys by the commits that it shows. */
static bool uses_note(dw_engine *e) {
  return e->lock && !e->opt.apply_delay_ms && engine_format(e) >= BATCH_NEWER_BLOCK;
}

/* Returns false if the system does not provide a boot id. */
static bool boot_id(dw_engine *e, uint8_t id[16]) {
  return e->env->ops->boot_id && e->env->ops->boot_id(e->env, id);
}

static bool read_note(dw_engine *e, struct clock_note *note, bool *same_boot) {
  uint8_t bytes[NOTE_BYTES], boot[16];
  struct env_file *f = NULL;
  size_t got = 0;
  char *path = path_join(e->dir, "LOCK");
  const bool read = path && e->env->ops->open(e->env, path, ENV_READ, &f) == DW_OK &&
                    e->env->ops->pread(f, NOTE_AT, bytes, sizeof bytes, &got) == DW_OK && got == sizeof bytes;
  if (f) e->env->ops->close(f);
  free(path);
  if (!read || get_u64(bytes + 40) != hash64(bytes, 40)) return false;
  *same_boot = boot_id(e, boot) && memcmp(boot, bytes + 24, sizeof boot) == 0;
  *note = (struct clock_note){get_u64(bytes), get_u64(bytes + 8), get_u64(bytes + 16)};
  return true;
}

void clock_note_load(dw_engine *e) {
  struct clock_note note;
  bool same_boot;
  e->time->note_loaded = true;
  if (is_primary(e) || !uses_note(e) || !read_note(e, &note, &same_boot)) return;
  const uint64_t mono = engine_now_ns(e), wall = e->env->ops->wall_ns(e->env);
  if (!same_boot) note = (struct clock_note){note.time, mono, wall};
  pthread_mutex_lock(&e->time->mu);
  if (!e->time->stands) primary_clock_block(&e->time->primary, clock_note_time(&note, mono, wall), mono);
  atomic_store_explicit(&e->time->now_until_ns, 0, memory_order_release);
  pthread_mutex_unlock(&e->time->mu);
  if (same_boot) e->time->saved = note;
}

void clock_note_save(dw_engine *e, bool closing) {
  uint8_t bytes[NOTE_BYTES];
  if (!e->time->note_loaded || !uses_note(e)) return;
  pthread_mutex_lock(&e->time->mu);
  struct clock_note note = {.mono = engine_now_ns(e), .wall = e->env->ops->wall_ns(e->env)};
  note.time = e->time->stands ? 0 : primary_clock_now(&e->time->primary, note.mono);
  pthread_mutex_unlock(&e->time->mu);
  const uint64_t saved = clock_note_time(&e->time->saved, note.mono, note.wall);
  /* Closing always writes: after a reboot only the saved time itself counts. */
  if (!closing && (note.time > saved ? note.time - saved : saved - note.time) <= TOLERANCE_NS) return;
  put_u64(bytes, note.time);
  put_u64(bytes + 8, note.mono);
  put_u64(bytes + 16, note.wall);
  if (!boot_id(e, bytes + 24)) memset(bytes + 24, 0, 16);
  put_u64(bytes + 40, hash64(bytes, 40));
  disk_begin(e, DISK_TOUCH);
  if (env_pwrite(e->env, e->lock, NOTE_AT, bytes, sizeof bytes) == DW_OK) e->time->saved = note;
  disk_end(e, DISK_TOUCH);
}
