/* dw_status as JSON: DW.STATUS and HTTP /status. */
#ifndef DW_STATUS_JSON_H
#define DW_STATUS_JSON_H

#include <stddef.h>

#include <stdbool.h>

#include "dabbawal_admin.h"
#include "dabbawal_members.h"
#include "engine/encryption/key_usage.h"
#include "engine/core/engine.h"
#include "replication/election/failover_readiness.h"
#include "replication/health/forecast.h"
#include "replication/health/health.h"
#include "replication/health/quorum_report.h"
#include "replication/membership/members.h"
#include "replication/membership/uncounted_followers.h"
#include "replication/server/process/process_info.h"
#include "replication/server/status/client_metrics.h"
#include "replication/server/status/consumer_status.h"
#include "replication/server/status/erasure_status.h"
#include "replication/server/status/link_status.h"
#include "replication/server/status/migration_status.h"
#include "replication/server/status/prepared_status.h"
#include "replication/server/status/policy_status.h"
#include "replication/server/status/residency_status.h"
#include "replication/server/status/shard_status.h"
#include "replication/stream/follower_reasons.h"

/* What dw_status has no room for: the end of the history of epochs, and more. */
#define STATUS_EPOCHS 32u
struct status_epochs {
  uint64_t log_lines_lost; /* that the log did not take */
  struct encryption_progress encryption;
  struct health_facts facts;
  struct follower_reasons reasons;
  struct node_forecast node_forecast;
  struct process_info process;
  struct upgrade_decision upgrade; /* who reads which format, and who holds the next one up */
  struct failover_readiness readiness;
  char settings_differ[400]; /* dw_settings_differ */
  struct daemon_warnings warnings;
  struct quorum_report quorum;
  struct msg_members known; /* for names and listening addresses, also of nodes that have left */
  dw_membership membership;
  struct consumer_status consumers;
  struct policy_status policies;
  struct residency_status residency;
  struct migration_status migration;
  struct link_status links;
  struct prepared_status prepared;
  struct shard_status shard;
  dw_history history;
  struct erasure_status erasures;
  char region_option[DW_REGION_BYTES], preferred_region[DW_REGION_BYTES]; /* --region and --prefer-region */
  size_t total, count;
  struct epoch_record last[STATUS_EPOCHS]; /* oldest first */
};
int status_epochs_get(dw_engine *, struct status_epochs *); /* DW_NO_MEMORY */
/* Fills only what health checks need: `facts` and `membership`. Reads no file and takes constant time. */
int status_essentials_get(dw_engine *, struct status_epochs *);

/* malloc'd text, *n its length without the terminator; NULL: no memory. */
char *status_json(const dw_status *, const struct uncounted *, const struct status_epochs *, size_t *n);
/* Adds the field `clients` to that text, as text_json_join does. */
char *client_json_join(char *status, const struct resp_metrics *, size_t *n);
#define STATUS_NOT_A_VOTER "the follower is not a voter; see 'dabbawal member list' and 'dabbawal member add'"
#define STATUS_UNCOUNTED "the follower was not found at any address in --peers; add its address to --peers on all nodes"
/* health_evaluate; epochs may be NULL. */
void status_health(const dw_status *, const struct status_epochs *, struct health *);

/* Names as they stand in JSON, metrics and tables. Static. */
const char *status_role(dw_role);
const char *status_mode(dw_mode);
const char *status_ack(dw_ack);
const char *status_peer_state(dw_peer_state);
const char *status_protection(dw_protection);

#endif
