/* Reads each primary's log, and works out which writes the cluster must have after each commit. The model does not look
 * into the progress, and hardly into merge records. A local commit adds its writes. A link's commit adds all that the
 * source had at the position that the commit stores, within the link's prefixes. */
#include <stdlib.h>

#include "engine/expiry/ttl.h"
#include "engine/merge/state.h"
#include "tests/sim/links/sim_links.h"

#define PLACE_KEY "link-at:"

int model_item_of(const struct linked_world *w, dw_bytes key, dw_bytes field) {
  for (unsigned i = 0; key.size == KEY_BYTES && i < ITEMS; i++)
    if (memcmp(key.data, w->items[i].key, KEY_BYTES) == 0 &&
        w->items[i].field == (field.size ? *(const char *)field.data : 0))
      return (int)i;
  return -1;
}

/* Returns the changes of the put's TTL. */
static write_set touches_of(struct linked_world *w, unsigned item, write_set has, const struct model_write *put) {
  write_set touches = 0;
  EACH_WRITE(x, w, item, put->kind == PUT ? has : 0)
  if (x->kind == SET_TTL && x->number == put->number && x->past & WRITE_BIT(w, item, put))
    touches |= WRITE_BIT(w, item, x);
  return touches;
}

write_set model_deadlines(struct linked_world *w, unsigned item, write_set has, const struct model_write *put) {
  const write_set touches = touches_of(w, item, has, put);
  write_set last = touches;
  EACH_WRITE(x, w, item, touches) last &= ~x->past;
  return touches ? last : WRITE_BIT(w, item, put);
}

/* A change of the TTL undoes an expiry for certain only if it follows all changes that the expiry has seen. */
bool model_may_be_gone(struct linked_world *w, unsigned item, write_set has, const struct model_write *write) {
  const write_set touches = touches_of(w, item, has, write);
  EACH_WRITE(expiry, w, item, has) {
    bool is_undone = !expiry->is_undoable || !(expiry->past & WRITE_BIT(w, item, write));
    EACH_WRITE(x, w, item, is_undone ? 0 : touches & ~expiry->past) is_undone |= !(touches & expiry->past & ~x->past);
    if (!is_undone) return true;
  }
  return false;
}

bool model_ttl_was_missed(struct linked_world *w, unsigned item, const struct model_write *put) {
  const write_set all = ~(write_set)0, touches = touches_of(w, item, all, put);
  EACH_WRITE(x, w, item, all)
  if (x->kind != SET_TTL && x->past & WRITE_BIT(w, item, put) && touches & ~x->past) return true;
  return false;
}

/* Returns the puts and deletes that no other of them has overwritten. An expiry that can be undone spares deletes. */
write_set model_concurrent(struct linked_world *w, unsigned item, write_set has) {
  write_set overwrites = 0, overwritten = 0;
  EACH_WRITE(x, w, item, has) {
    if (x->kind == INCREMENT || x->kind == SET_TTL) continue;
    overwrites |= WRITE_BIT(w, item, x);
    if (!x->is_undoable) overwritten |= x->past;
    EACH_WRITE(y, w, item, x->is_undoable ? x->past : 0)
    if (y->kind != DELETE && !(touches_of(w, item, has, y) & ~x->past)) overwritten |= WRITE_BIT(w, item, y);
  }
  return overwrites & ~overwritten;
}

struct commit *model_commit_at(const struct cluster *c, dw_lsn lsn) {
  struct commit *at = c->head;
  while (at->lsn > lsn) at = at->parent;
  return at;
}

struct commit *model_find_commit(const struct cluster *c, const dw_position *p) {
  for (struct commit *at = c->w->clusters[c->index].newest; at; at = at->older)
    if (at->lsn == p->lsn && at->epoch == p->epoch) return at;
  links_violation(c->w, c, "a link's position exists", "the cluster never logged LSN %llu in epoch %llx",
                  (unsigned long long)p->lsn, (unsigned long long)p->epoch);
}

/* ---- one commit ------------------------------------------------------------------------------------ */

struct contents {
  struct request *request;
  struct linked_link *link;
  bool has_position, has_settings;
  dw_position position;
  uint32_t ttl_records;
  struct {
    bool record, put, deleted; /* its merge record has changed; its string was put, or deleted */
    struct slice bytes;        /* of the record, unless it was deleted */
    int64_t number;
    uint64_t deadline_ms;
  } items[ITEMS];
};

static bool is_extended(const struct contents *in, unsigned item) {
  return merge_record_is_extended(in->items[item].bytes.data, in->items[item].bytes.n);
}

/* link_settings.h has the format. */
static void parse_place(const struct cluster *c, struct slice name, const uint8_t *place, struct contents *out) {
  for (struct linked_link *l = c->w->links; l < c->w->links + c->w->links_n; l++)
    if (l->to == c && slice_equal(name, (struct slice){(const uint8_t *)l->name, strlen(l->name)})) out->link = l;
  if (!get_u64(place + 8)) out->link = NULL; /* the settings have changed */
  out->has_position = place[16] && !(out->link && out->link->is_partial);
  out->position = (dw_position){.lsn = get_u64(place + 33), .epoch = get_u64(place + 41)};
}

static void parse_op(const struct cluster *c, const struct wal_op *op, struct contents *out) {
  const struct slice key = {op->key + 1, op->klen - 1};
  const size_t skip = strlen(PLACE_KEY);
  struct value_head head = {0};
  struct merge_key k;
  int i;
  const size_t head_n =
      op->type == OP_PUT ? value_head_get(ttl_value_tag(cluster_engine(c)), op->val, op->vlen, &head) : 0;
  if (op->key[0] == NS_MERGE_STATE && merge_key_parse(key, &k)) {
    /* A trace shows the record of a collection's TTL with the element x. */
    i = model_item_of(c->w, (dw_bytes){k.key.data, k.key.n}, (dw_bytes){"x", 1});
    if (i >= 0 && !k.has_field) out->ttl_records |= 1u << i;
    if ((i = model_item_of(c->w, (dw_bytes){k.key.data, k.key.n}, (dw_bytes){k.field.data, k.field.n})) < 0) return;
    out->items[i].record = true;
    out->items[i].bytes = op->type == OP_PUT ? (struct slice){op->val + head_n, op->vlen - head_n} : (struct slice){0};
  } else if (op->key[0] == NS_MERGE_RULES) {
    out->has_settings = true;
  } else if (op->key[0] == NS_CLUSTER && op->type == OP_PUT && key.n > skip && !memcmp(key.data, PLACE_KEY, skip)) {
    parse_place(c, (struct slice){key.data + skip, key.n - skip}, op->val + head_n, out);
  } else if (op->key[0] == NS_USER && key.n == strlen(REQUEST_KEY) && !memcmp(key.data, REQUEST_KEY, key.n)) {
    out->request = &c->w->requests[get_u32(op->val + head_n)];
  } else if (op->key[0] == NS_USER && (i = model_item_of(c->w, (dw_bytes){key.data, key.n}, (dw_bytes){0})) >= 0) {
    out->items[i].put = op->type == OP_PUT;
    out->items[i].deleted = op->type == OP_DELETE;
    out->items[i].number = op->type == OP_PUT ? value_number(op->val + head_n, op->vlen - head_n) : 0;
    out->items[i].deadline_ms = head.deadline_ms;
  }
}

static void check_puller_has_no_lost_sale(struct cluster *c, unsigned item) {
  struct linked_world *w = c->w;
  const struct cluster *puller = &w->clusters[2];
  if (puller->writes || c == &w->twin || w->sales_were_abandoned || !w->linked) return;
  EACH_WRITE(x, w, item, puller->head->has[item] & ~c->head->has[item])
  if (x->cluster == c->index && x->number < 0)
    links_violation(w, c, "no stock is oversold", "it sells %s, but only C has an earlier sale", w->items[item].key);
}

static struct model_write *add_write(struct cluster *c, unsigned item, struct model_write x) {
  static const char *const words[] = {"put", "delete", "remove", "add", "set the TTL"};
  struct linked_world *w = c->w;
  const unsigned index = w->writes_n[item]++;
  if (index == MAX_WRITES) links_violation(w, c, "liveness", "the writes to %s do not end", w->items[item].key);
  const enum merge_rule_kind rule = w->items[item].rule;
  if (c->lacks_rights >> w->items[item].group & 1 && (rule == MERGE_HOME || (rule == MERGE_BOUNDED && x.number < 0)))
    links_violation(w, c, "only one incarnation has rights", "it has written %s", w->items[item].key);
  if (rule == MERGE_BOUNDED && x.number < 0) check_puller_has_no_lost_sale(c, item);
  x.cluster = c->index;
  x.origin = merge_origin_of(cluster_engine(c), 0, c->head->epoch).id;
  x.lsn = c->head->lsn;
  x.past = c->head->has[item];
  x.latest_ms = w->linked ? w->latest_ms : UINT64_MAX;
  c->head->has[item] |= (write_set)1 << index;
  w->writes[item][index] = x;
  w->stats->linked_writes++;
  links_trace(w, c, "LSN %llu: %s%.1s write %u: %s %lld%s", (unsigned long long)c->head->lsn, w->items[item].key,
              &w->items[item].field, index, words[x.kind], (long long)x.number, x.deadline_ms ? " with a TTL" : "");
  return &w->writes[item][index];
}

static bool deletes(const struct linked_world *w, const struct change *x, unsigned item) {
  if (x->kind == DELETE_COLLECTION) return strcmp(w->items[x->item].key, w->items[item].key) == 0;
  if (x->kind == DELETE_RANGE) return w->items[x->item].group == w->items[item].group && item % ITEMS_PER_GROUP < 6;
  return x->kind == DELETE && x->item == item;
}

/* Deleting a missing key or adding an existing member need not be a write. If such a change is wrongly left without a
 * record, the check of the values notices it. */
static void read_request(struct cluster *c, const struct contents *in, uint64_t time_ms) {
  struct linked_world *w = c->w;
  for (unsigned n = 0; n < in->request->n; n++) {
    const struct change *x = &in->request->changes[n];
    for (unsigned i = 0; i < ITEMS; i++) {
      const bool is_member = w->items[i].rule == MERGE_SET;
      if (c->unlinked >> w->items[i].group & 1) continue;
      if (deletes(w, x, i) && in->items[i].record)
        add_write(c, i,
                  (struct model_write){.kind = is_member || w->items[i].rule == MERGE_ZSET ? REMOVE : DELETE,
                                       .earliest_ms = time_ms});
      if (i != x->item || (x->kind != PUT && x->kind != INCREMENT && x->kind != SET_TTL)) continue;
      if (is_member && w->linked && !in->items[i].record) continue;
      /* Until all clusters are known to support extended records, a change of the TTL writes the value again. */
      if (x->kind == SET_TTL && !is_extended(in, i) && w->collected_early) w->items[i].expires = true;
      struct model_write *made = add_write(c, i,
                                           (struct model_write){.kind = x->kind,
                                                                .number = is_member            ? 0
                                                                          : x->kind == SET_TTL ? in->items[i].number
                                                                                               : x->number,
                                                                .deadline_ms = in->items[i].deadline_ms,
                                                                .earliest_ms = time_ms});
      if (w->items[i].rule == MERGE_BOUNDED && x->number < 0) in->request->sales[n] = made;
      if (!in->request->has_token) continue;
      made->repeats = in->request->attempts;
      in->request->attempts |= WRITE_BIT(w, i, made);
    }
  }
}

/* Returns how far the cluster's clock is ahead of those of all its sources, once it must have measured one. */
static uint64_t known_lead_ms(const struct cluster *c) {
  const struct linked_world *w = c->w;
  int64_t lead_ns =
      links_send_time(w) && w->linked && !w->removed_link && !links_change_lives(w) && !w->absence && !w->late_join
          ? INT64_MAX
          : 0;
  for (const struct linked_link *l = w->links; l < w->links + w->links_n; l++) {
    const int64_t ahead_ns = l->report.connections ? c->clock_offset_ns - l->from->most_offset_ns : 0;
    if (l->to == c && ahead_ns < lead_ns) lead_ns = ahead_ns;
  }
  return lead_ns > (int64_t)SEC ? (uint64_t)lead_ns / MS - 1000 : 0;
}

/* The sweep deletes expired keys, and the resolver puts its results. */
static void read_background_write(struct cluster *c, const struct contents *in, uint64_t time_ms) {
  struct linked_world *w = c->w;
  for (unsigned i = 0; i < ITEMS; i++) {
    if (!in->items[i].record) continue;
    if (c->unlinked >> w->items[i].group & 1) { /* an existing key gets a record */
      if (in->items[i].bytes.n) add_write(c, i, (struct model_write){.kind = PUT, .number = shown_number(c, i)});
      continue;
    }
    if (c == &w->twin && c->lacks_rights && (in->items[i].put || in->items[i].deleted))
      links_violation(w, c, "only one incarnation has rights", "the twin has resolved or swept %s", w->items[i].key);
    if (in->items[i].put && w->items[i].rule == MERGE_SCRIPT)
      add_write(c, i, (struct model_write){.kind = PUT, .number = in->items[i].number, .earliest_ms = time_ms});
    if (!in->items[i].deleted) continue;
    bool expired = w->items[i].expires;
    EACH_WRITE(x, w, i, model_concurrent(w, i, c->head->has[i]))
    EACH_WRITE(y, w, i, model_deadlines(w, i, c->head->has[i], x))
    expired |= y->deadline_ms && y->deadline_ms <= time_ms - known_lead_ms(c);
    if (!expired) links_violation(w, c, "only expired keys are swept", "%s was deleted", w->items[i].key);
    add_write(c, i, (struct model_write){.kind = REMOVE, .is_undoable = is_extended(in, i)});
  }
}

/* A link may send the source's present list instead of the one at its position. Only the record tells which that is. */
static void add_copied_writes(struct cluster *c, unsigned item, struct slice bytes) {
  struct merge_record r = {0};
  MUST(c, merge_record_decode(&r, bytes.data, bytes.n));
  for (uint32_t i = 0; i < r.entries_n; i++) EACH_WRITE(x, c->w, item, ~c->head->has[item])
  if (x->origin == r.entries[i].origin.id && x->lsn == r.entries[i].lsn)
    c->head->has[item] |= x->past | WRITE_BIT(c->w, item, x);
  merge_record_free(&r);
}

/* While the rules differ, or until a snapshot is complete, a link has delivered only the records that it has changed.
 * A snapshot that needs a second pass is complete without a position, and its last commit stores the settings. */
static void read_merge(struct cluster *c, const struct contents *in) {
  struct linked_link *l = in->link;
  if (l->must_refuse) links_violation(c->w, c, "a twin is refused", "link %s has merged", l->name);
  if (c != &c->w->twin) c->lacks_rights &= ~l->groups;
  const bool is_complete = in->has_position || in->has_settings;
  if (is_complete) l->awaits_second_pass = !in->has_position;
  const struct commit *source = in->has_position ? model_find_commit(l->from, &in->position) : l->snapshot;
  for (unsigned i = 0; i < ITEMS; i++) {
    if (!(l->groups >> c->w->items[i].group & 1) || !(is_complete || in->items[i].record)) continue;
    if (in->items[i].record || source->has[i] & ~c->head->has[i])
      links_trace(c->w, c, "LSN %llu: %s%.1s is merged from LSN %llu of %s%s", (unsigned long long)c->head->lsn,
                  c->w->items[i].key, &c->w->items[i].field, (unsigned long long)source->lsn, l->from->name,
                  in->items[i].record ? "" : " without a change");
    c->head->has[i] |= source->has[i];
    if (source->last_linked && l->snapshot->lsn <= source->last_linked->lsn) /* the stream has passed the unlinking */
      c->head->has[i] |= source->last_linked->has[i];
    if (c->w->items[i].is_list) add_copied_writes(c, i, in->items[i].bytes);
  }
}

static void check_retries(struct cluster *c) {
  struct linked_world *w = c->w;
  for (unsigned i = 0; links_retry(w) && c != &w->twin && !w->sales_were_abandoned && !w->late_join && i < ITEMS; i++)
    EACH_WRITE(x, w, i, c->head->has[i])
  if (x->repeats & c->head->has[i])
    links_violation(w, c, "a retry is applied once", "write %td of %s repeats another", x - w->writes[i],
                    w->items[i].key);
}

static void read_commit(struct cluster *c, const struct block_header *block, const struct wal_commit *commit) {
  struct linked_world *w = c->w;
  struct contents in = {0};
  struct wal_op op;
  struct commit *next = malloc(sizeof *next);
  *next = *c->head;
  next->parent = c->head;
  next->older = w->clusters[c->index].newest;
  next->epoch = block->epoch;
  next->lsn++;
  c->head = w->clusters[c->index].newest = next;
  w->commits++;
  w->latest_ms = greatest(w->latest_ms, block->wall_ns / MS);
  for (size_t at = 0; body_next_op(commit->body, commit->body_bytes, &at, &op) == DW_OK;) parse_op(c, &op, &in);
  if (in.link)
    read_merge(c, &in);
  else if (in.request)
    read_request(c, &in, block->wall_ns / MS);
  else
    read_background_write(c, &in, block->wall_ns / MS);
  check_retries(c);
  for (unsigned i = 0; w->trace && i < ITEMS; i++)
    if (in.items[i].record || in.ttl_records >> i & 1) c->unprinted |= 1u << i;
}

/* ---- the log --------------------------------------------------------------------------------------- */

void model_read_log(struct cluster *c) {
  struct engine_positions at;
  struct wal_cursor *cursor;
  struct buf scratch = {0};
  const int64_t offset_ns = (int64_t)(merge_own_ms(cluster_engine(c)) * MS) - (int64_t)(FIRST_WALL_NS + c->w->now);
  if (offset_ns > c->most_offset_ns) c->most_offset_ns = offset_ns;
  engine_positions(cluster_engine(c), &at);
  if (at.tail.lsn == c->head->lsn) return;
  MUST(c, wal_cursor_open_near(engine_wal(cluster_engine(c)), c->head->lsn, &cursor));
  for (struct wal_block *b; wal_cursor_next(cursor, UINT64_MAX, &b) == DW_OK; wal_block_unref(b)) {
    struct wal_commit commit;
    const uint8_t *payload;
    size_t n, offset = 0;
    if (b->h.kind != BLOCK_COMMITS || b->h.first_lsn <= c->head->lsn) continue;
    MUST(c, wal_block_raw(b, &scratch, &payload, &n));
    while (payload_next_commit(payload, n, &offset, &commit) == DW_OK) read_commit(c, &b->h, &commit);
  }
  wal_cursor_close(cursor);
  buf_free(&scratch);
}

void model_log_opened(struct cluster *c) {
  struct engine_positions at;
  engine_positions(cluster_engine(c), &at);
  if (at.tail.lsn < c->head->lsn) {
    links_trace(c->w, c, "LSN %llu to %llu are lost", (unsigned long long)at.tail.lsn + 1,
                (unsigned long long)c->head->lsn);
    c->w->stats->linked_lost += c->head->lsn - at.tail.lsn;
    c->w->collected_early = true;
  }
  c->head = model_commit_at(c, at.tail.lsn);
  c->checked_lsn = c->next_conflict = 0;
  model_read_log(c);
}
