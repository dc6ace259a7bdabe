/* Serves the node's requests for the record of the regions that are in sync (region_record.h), and keeps candidates of
 * other regions from taking the lease. No I/O. The node itself checks the record again when it is promoted. */
#include "replication/failover/machine_internal.h"

static void reply(struct failover *f, int rc) {
  f->regions.open = false;
  f->regions.answered = true;
  f->regions.reply = (struct region_reply){.id = f->regions.id, .rc = rc, .record = f->view.regions};
}

/* An automatic promotion has little time, so it gets the view with which the lease was taken. If the key has changed
 * since, the promotion fails when it writes its term. */
void failover_regions_step(struct failover *f) {
  const struct region_request *request = &f->st.regions;
  if (request->id == f->regions.id) return;
  f->regions = (struct failover_regions){.id = request->id, .open = request->id != 0};
  if (!request->urgent || request->write) return;
  if (f->promoting && f->seen && !request->leased)
    reply(f, DW_OK);
  else
    f->look_at = f->now;
}

/* A primary reads only under its own lease. No transaction of an earlier lease can be carried out after that. */
void failover_regions_viewed(struct failover *f) {
  const struct region_request *request = &f->st.regions;
  const bool leads = f->state == FO_LEADING && f->view.has_leader && f->view.leader.lease == f->lease;
  if (!f->regions.open || request->write) return;
  if (f->regions.asked && (leads || !request->leased))
    reply(f, DW_OK);
  else if (!f->regions.asked && request->urgent)
    f->look_at = f->now;
}

bool failover_regions_due(const struct failover *f) {
  const bool leads = f->state == FO_LEADING && f->lease && f->now < f->valid_until_ns;
  return f->regions.open && f->st.regions.write && (leads || !f->st.regions.leased);
}

void failover_regions_written(struct failover *f, const struct failover_answer *a) {
  if (f->regions.asked) reply(f, a->rc ? a->rc : a->done ? DW_OK : DW_CONFLICT);
}

static bool has_regions(const struct failover *f) {
  return f->st.membership.regions_since && f->view.regions.since == f->st.membership.regions_since;
}

bool failover_out_of_sync(const struct failover *f, const char *region) {
  return has_regions(f) && !region_names_has(&f->view.regions.in_sync, region);
}

bool failover_term_claimed(const struct failover *f) {
  return has_regions(f) && f->view.regions.term > f->st.epoch >> 32;
}
