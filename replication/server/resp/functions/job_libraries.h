/* The libraries that a job sees (README.md). The thread that runs the job calls these, unless a comment says
 * otherwise. */
#ifndef DW_RESP_FUNCTIONS_JOB_LIBRARIES_H
#define DW_RESP_FUNCTIONS_JOB_LIBRARIES_H

#include "wal/base/bytes.h"
#include "wal/base/status.h"

struct job;
struct key_command;
struct library_set;

/* A part of a job. It starts zeroed. */
struct job_libraries {
  bool needed;                 /* a command of the job has CMD_LIBRARIES; otherwise the rest stays unused */
  struct library_set *stored;  /* before the job */
  struct library_set *current; /* with the changes of the job's latest run */
  struct buf audit_events;     /* of that run */
};

/* Reads the stored libraries before the job's commands run, at a point or in the log leader. If they have changed while
 * a worker ran the job, its result is discarded. Has the errors of library_store_read. */
int job_libraries_read(struct job *, const struct key_command *);
void job_libraries_begin_run(struct job_libraries *);
/* Adds the change to the job's batch, and takes over the reference, also after an error. Requires log order. */
int job_libraries_replace(struct key_command *, struct library_set *);
void job_libraries_free(struct job_libraries *);

/* Remembers a command for the audit log. Returns DW_OK or DW_NO_MEMORY. */
int job_libraries_note(struct job_libraries *, const char *what, bool failed);
/* Writes those commands to the audit log with the job's result. Call it on the event loop when the job has ended. */
void job_libraries_audit(const struct job *, int rc, const struct dw_message *why);

#endif
