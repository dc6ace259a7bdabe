/* Reads the hashes of Redis 8.10 whose field names are in a template. A dump defines each template once, under an ID,
 * and a DUMP payload has its own. The shapes are in value_reader.c, and use these letters:
 *
 *   D  the ID of a new template    H  one of its names    P  a listpack of its names
 *   O  the ID of a hash's template, whose values follow    Z  one of those values
 *   J  a listpack of the template's ID and the values
 *   W  the form of a payload's own template, before single values    Y  the same before a listpack of values */
#include "engine/collections/encoding.h"
#include "replication/server/rdb/packed.h"
#include "replication/server/rdb/value_reader.h"
#include "wal/base/index/key_hash.h"
#include "wal/base/status.h"

#define OWN_ID UINT64_MAX /* of the template in a payload */

struct hash_template {
  struct hash_link link;
  uint64_t id, count;
  size_t at; /* of its first name in `names` */
};

static struct hash_template *latest(const struct rdb_templates *all) {
  return (struct hash_template *)all->by_id.entries + all->by_id.count - 1;
}

static int begin_template(struct rdb_templates *all, uint64_t id) {
  struct hash_template *t = hash_index_new_entry(&all->by_id, sizeof *t);
  if (!t) return dw_fail_nomem(sizeof *t);
  *t = (struct hash_template){.id = id, .at = all->names.len};
  hash_index_add(&all->by_id, &t->link, key_hash(&id, sizeof id));
  return DW_OK;
}

static int add_name(struct rdb_templates *all, struct slice name) {
  latest(all)->count++;
  return append_with_length(&all->names, name);
}

static int add_packed_names(struct rdb_value *r) {
  struct packed p;
  struct packed_item name;
  int rc = packed_open(&p, PACKED_LISTPACK, buf_slice(&r->strings[0]));
  while (rc == DW_OK && p.rest.n)
    if ((rc = packed_next(&p, &name)) == DW_OK) rc = add_name(&r->templates, name.text);
  return rc;
}

/* Prepares the names for emit_value, and leaves their number where the shape's `[` expects it. */
static int select_template(struct rdb_value *r, uint64_t id) {
  struct rdb_templates *all = &r->templates;
  const struct hash_template *t = all->has_own ? latest(all) : hash_index_first(&all->by_id, key_hash(&id, sizeof id));
  while (t && !all->has_own && t->id != id) t = hash_index_next(&t->link);
  all->has_own = false;
  if (!t || !t->count) return rdb_damaged("the template of a hash is missing or empty");
  all->next = (struct slice){all->names.data + t->at, all->names.len - t->at};
  r->numbers[1] = t->count;
  return DW_OK;
}

static int emit_value(struct rdb_value *r, struct slice value) {
  struct slice name = {0};
  (void)take_bytes(&r->templates.next, &name);
  return rdb_value_emit_element(r, (struct rdb_item){.element = name, .value = value});
}

static int emit_packed_values(struct rdb_value *r) {
  struct packed p;
  struct packed_item value;
  int64_t id;
  int rc = packed_open(&p, PACKED_LISTPACK, buf_slice(&r->strings[0]));
  if (rc || (rc = packed_next_number(&p, &id)) || (rc = select_template(r, (uint64_t)id))) return rc;
  for (uint64_t left = r->numbers[1]; rc == DW_OK && left; left--)
    if ((rc = packed_next(&p, &value)) == DW_OK) rc = emit_value(r, value.text);
  return rc == DW_OK && p.rest.n ? rdb_damaged("a hash has more values than its template has names") : rc;
}

/* Continues with the shape of the names' form, which is a listpack or a list of strings. The reader then skips that
 * shape's first character, as it would have skipped this action's. */
static int begin_own_template(struct rdb_value *r, bool packs_values) {
  static const char *const shapes[2][2] = {{"WsPO[sZ)", "W(sH)O[sZ)"}, {"YsPsJ", "Y(sH)sJ"}};
  if (r->numbers[0] > 1) return rdb_damaged("a hash template has an unknown form");
  r->shape = shapes[packs_values][r->numbers[0]];
  r->templates.has_own = true;
  return begin_template(&r->templates, OWN_ID);
}

int rdb_template_action(struct rdb_value *r, char action) {
  switch (action) {
  case 'D': return begin_template(&r->templates, r->numbers[0]);
  case 'H': return add_name(&r->templates, buf_slice(&r->strings[0]));
  case 'P': return add_packed_names(r);
  case 'O': return select_template(r, r->numbers[0]);
  case 'Z': return emit_value(r, buf_slice(&r->strings[0]));
  case 'J': return emit_packed_values(r);
  default: return begin_own_template(r, action == 'Y');
  }
}
