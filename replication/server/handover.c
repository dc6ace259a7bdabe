#include "replication/server/handover.h"

#include <stdio.h>

#include "replication/failover/coordinated.h"
#include "replication/server/resp/client/call.h"

static int ask_by_command(const void *access, const char *address, uint32_t left_ms) {
  struct buf text = {0};
  char kind, words[80];
  snprintf(words, sizeof words, "DW.PROMOTE HANDOVER TIMEOUT %u", left_ms / 2 + 1); /* it can take twice the timeout */
  const int rc = resp_call_as(address, access, left_ms, words, &kind, &text);
  buf_free(&text);
  return rc;
}

void handover_before_stop(dw_engine *e, struct failover_run *run, const struct dial_access *access, dw_log_fn log,
                          void *log_arg) {
  coordinated_hand_over(e, run, &(struct client_port_caller){.ask = ask_by_command, .arg = access}, log, log_arg);
}
