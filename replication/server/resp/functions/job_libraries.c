/* See job_libraries.h. */
#include "replication/server/resp/functions/job_libraries.h"

#include "engine/collections/encoding.h"
#include "engine/commit/batch.h"
#include "engine/conditional/key_restrictions.h"
#include "engine/conditional/long_write.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/functions/library_store.h"

int job_libraries_read(struct job *j, const struct key_command *e) {
  struct library_set *cached = scripts_cached_libraries(j->scripts), *before = j->libraries.stored, *now;
  const int rc = library_store_read(&(struct keyspace){.log = e->log, .point = e->point}, cached, &now);
  if (rc == DW_OK) {
    if (now != cached) scripts_cache_libraries(j->scripts, now);
    if (e->log && before && !slice_equal(buf_slice(&before->index), buf_slice(&now->index)))
      write_view_discard_long(e->log);
    j->libraries.stored = now;
    library_set_release(before);
  }
  library_set_release(cached);
  return rc;
}

void job_libraries_begin_run(struct job_libraries *l) {
  library_set_release(l->current);
  l->current = library_set_hold(l->stored);
  l->audit_events.len = 0;
}

/* The new set is cached at once, so that the next job need not wait until it can read the records from the store. */
int job_libraries_replace(struct key_command *e, struct library_set *set) {
  struct job_libraries *l = &e->job->libraries;
  int rc = write_view_check_exclusive(e->log); /* a migration replaces the libraries too */
  if (rc == DW_OK)
    rc = e->out->tag ? library_store_write(e->out, l->current, set) : write_view_require_format_2(e->log);
  library_set_release(l->current);
  l->current = set;
  scripts_cache_libraries(e->job->scripts, set);
  return rc;
}

void job_libraries_free(struct job_libraries *l) {
  library_set_release(l->stored);
  library_set_release(l->current);
  buf_free(&l->audit_events);
}

/* An event is one byte for `failed`, and the text with its terminating zero. */
int job_libraries_note(struct job_libraries *l, const char *what, bool failed) {
  const struct slice parts[] = {{&(uint8_t){failed}, 1}, {(const uint8_t *)what, strlen(what) + 1}};
  return buf_splice(&l->audit_events, l->audit_events.len, 0, parts, 2);
}

void job_libraries_audit(const struct job *j, int rc, const struct dw_message *why) {
  const struct buf *events = &j->libraries.audit_events;
  for (size_t at = 0; at < events->len;) {
    const char *what = (const char *)events->data + at + 1;
    if (events->data[at])
      auth_audit(j->audit_conn, (struct audit_event){.event = "command", .what = what, .why = "the command failed"});
    else
      auth_audit_change(j->audit_conn, "command", what, rc, why);
    at += strlen(what) + 2;
  }
}
