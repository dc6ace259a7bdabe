#include "replication/server/handover.h"

#include <stdio.h>

#include "replication/failover/coordinated.h"
#include "replication/net/dns_cache.h"
#include "replication/server/resp/client/call.h"

static int ask_by_command(const void *access, const char *address, uint32_t left_ms) {
  struct buf text = {0};
  char kind, words[80];
  struct dns_answer found; /* the call itself would wait for the lookup without a limit */
  int rc = dns_wait(address, DNS_FRESH, left_ms, NULL, &found);
  if (rc) return rc;
  snprintf(words, sizeof words, "DW.PROMOTE HANDOVER TIMEOUT %u", left_ms / 2 + 1); /* it can take twice the timeout */
  rc = resp_call_as(address, access, left_ms, words, &kind, &text);
  buf_free(&text);
  return rc;
}

void handover_before_stop(dw_engine *e, struct failover_run *run, const struct dial_access *access, dw_log_fn log,
                          void *log_arg) {
  coordinated_hand_over(e, run, &(struct client_port_caller){.ask = ask_by_command, .arg = access}, log, log_arg);
}
