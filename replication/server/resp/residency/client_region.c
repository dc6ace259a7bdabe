/* See client_region.h. */
#include "replication/server/resp/residency/client_region.h"

#include "engine/residency/residency.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/status.h"

int client_region_refused(const struct conn *c, const char *user, const char *command) {
  const struct dw_message why = dw_error_keep();
  auth_audit(c,
             (struct audit_event){
                 .kind = AUDIT_REFUSAL, .event = "residency-refused", .user = user, .what = command, .why = why.text});
  return dw_fail_again(DW_RESIDENCY, &why);
}

int client_region_check(const struct conn *c, const char *user, const char *command, dw_bytes keys, bool one_key) {
  const char *region = c->access.region;
  if (c->local || !residency_check(c->s->e, &(struct recipient){"the client", residency_text(region), keys, one_key}))
    return DW_OK;
  if (!*region)
    dw_fail(DW_RESIDENCY, "%s. Connect with a certificate from 'dabbawal certs client USER --region REGION'",
            dw_error_keep().text);
  return client_region_refused(c, user, command);
}

bool client_region_permits(struct conn *c, const char *command, dw_bytes keys) {
  const int rc = client_region_check(c, NULL, command, keys, false);
  if (rc) reply_rc(c, rc, dw_error());
  return rc == DW_OK;
}
