/* DW.PREPARE and the steps that follow it. Each is a job in log order, so none occupies a worker. */
#ifndef DW_RESP_TWO_PHASE_TWO_PHASE_JOB_H
#define DW_RESP_TWO_PHASE_TWO_PHASE_JOB_H

#include "engine/prepared/prepared.h"
#include "replication/server/resp/command.h"

struct job;
struct pending_write;

/* One allocation, which its job owns. */
struct two_phase_job {
  struct prepared_step step; /* a prepare uses only its id and decider */
  bool prepares;
  dw_prepare_options options;
  char remotes[DW_LINK_REMOTES_BYTES], user[DW_LINK_NAME_BYTES], credentials[DW_LINK_NAME_BYTES];
  uint32_t user_id; /* for the step's check of the owner */
  bool denied;
  uint64_t gap_epoch;     /* of a prepare's connection */
  bool is_old_connection; /* the prepare was refused, because the connection is older than the gap */
};

/* Parses DW.PREPARE. Returns NULL after it has sent an error. */
struct two_phase_job *two_phase_parse_prepare(struct conn *, const struct cmd *);
int two_phase_run_prepare(struct job *, struct key_command *); /* in place of job_run */
/* Returns the error that ends a prepare, because its command with this index has the error `reply`. */
int two_phase_command_failed(uint32_t index, const uint8_t *reply, size_t n);
void two_phase_set_reply(struct pending_write *); /* call on the loop when the write has completed */

enum handled cmd_dw_commit(struct conn *, const struct cmd *);
enum handled cmd_dw_abort(struct conn *, const struct cmd *);
enum handled cmd_dw_decision(struct conn *, const struct cmd *);

#endif
