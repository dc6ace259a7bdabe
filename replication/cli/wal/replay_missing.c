/* See replay_missing.h. */
#include "replication/cli/wal/replay_missing.h"

#include <string.h>

#include "engine/collections/encoding.h"
#include "engine/store/memory/treap.h"

static struct replay_token *token_in(const struct replay *r, const struct treap_node *key) {
  return &r->names->list[get_u64(key->entry->data + key->entry->klen)];
}

struct replay_token *replay_missing_token(const struct replay *r, struct slice key) {
  const struct treap_node *found = treap_find(r->token_of_key, key.data, key.n);
  return found ? token_in(r, found) : NULL;
}

/* Returns the token that represents the group, and shortens the path to it. */
static struct replay_token *group_of(struct replay_token *t) {
  for (; t->parent; t = t->parent)
    if (t->parent->parent) t->parent = t->parent->parent;
  return t;
}

/* The keys of one commit. */
struct commit_keys {
  struct replay *replay;
  dw_lsn lsn;
  struct replay_token *token; /* its own, or that of one of its keys, or NULL */
  struct treap_node *keys;
};

struct grouping {
  struct commit_keys commit;
  struct replay_plan plan;       /* as it would be if no group were left out */
  struct treap_node *incomplete; /* the keys that this plan skips, or writes only in part */
};

static int join_group(struct replay *r, struct replay_token *token, const struct treap_entry *key) {
  uint8_t index[sizeof(uint64_t)];
  struct replay_token *earlier = replay_missing_token(r, (struct slice){key->data, key->klen});
  if (earlier && group_of(earlier) != group_of(token)) group_of(token)->parent = group_of(earlier);
  put_u64(index, (uint64_t)(token - r->names->list));
  return earlier ? DW_OK : treap_put(&r->token_of_key, key->data, key->klen, index, sizeof index);
}

static int end_commit(struct commit_keys *c) {
  int rc = DW_OK;
  for (const struct treap_node *key = treap_first(c->keys); rc == DW_OK && c->token && key;
       key = treap_after(c->keys, key))
    rc = join_group(c->replay, c->token, key->entry);
  treap_unref(c->keys);
  *c = (struct commit_keys){.replay = c->replay};
  return rc;
}

static bool is_incomplete(struct replay_plan *plan, uint64_t ordinal, struct slice key) {
  const struct replay_outcome *o = &plan->outcome[ordinal];
  const struct lost_collection *l =
      o->what == REPLAY_COLLECTION ? lost_collections_find(&plan->collections, key) : NULL;
  return o->is_in_conflict || o->linked || (l && (l->skipped || (l->type == VALUE_SPLIT && !l->replaces)));
}

/* A commit without a token joins a group too, because it may move the group's data to another key. */
static int note_key(void *arg, uint64_t ordinal, const struct replay_step *s) {
  struct grouping *g = arg;
  struct commit_keys *c = &g->commit;
  int rc = s->lsn == c->lsn ? DW_OK : end_commit(c);
  if (rc == DW_OK && is_incomplete(&g->plan, ordinal, (struct slice){s->op.key, s->op.klen}))
    rc = treap_put(&g->incomplete, s->op.key, s->op.klen, "", 0);
  if (rc || (s->token && s->token->known)) return rc;
  c->lsn = s->lsn;
  if (!c->token)
    c->token = s->token ? s->token : replay_missing_token(c->replay, (struct slice){s->op.key, s->op.klen});
  return treap_put(&c->keys, s->op.key, s->op.klen, "", 0);
}

static dw_token chosen_fact(const struct replay *r, const struct treap_entry *key) {
  return replay_run_token(&r->run, KEY_WAS_CHOSEN, key->data[0], (struct slice){key->data + 1, key->klen - 1},
                          (struct slice){0});
}

/* Looks up some keys from *next on, and leaves out the groups of those that exist or are incomplete. */
static int look_up_keys(struct replay *r, struct treap_node *incomplete, const struct treap_node **next) {
  struct {
    struct replay_token *group;
    bool exists, is_incomplete, was_chosen;
  } keys[GROUP_OPS] = {0};
  size_t n = 0;
  int rc = DW_OK;
  for (; rc == DW_OK && *next && n < GROUP_OPS; *next = treap_after(r->token_of_key, *next), n++) {
    const struct treap_entry *key = (*next)->entry;
    keys[n].group = group_of(token_in(r, *next));
    keys[n].is_incomplete = treap_find(incomplete, key->data, key->klen) != NULL;
    rc = replay_select(r, key->data[0]);
    if (rc == DW_OK && r->report.options->resume) rc = replay_ask_fact(r, chosen_fact(r, key), &keys[n].was_chosen);
    if (rc == DW_OK)
      rc = replay_ask(r, (struct question){.what = ASKED_EXISTS, .answer = &keys[n].exists}, 2,
                      (const void *[]){"TYPE", key->data + 1}, (size_t[]){strlen("TYPE"), key->klen - 1});
  }
  if (rc == DW_OK) rc = replay_await(r);
  for (size_t i = 0; i < n; i++)
    keys[i].group->is_left_out |= (keys[i].exists || keys[i].is_incomplete) && !keys[i].was_chosen;
  return rc;
}

static int record_chosen_keys(struct replay *r) {
  struct token_group facts = {0};
  int rc = DW_OK;
  for (const struct treap_node *key = treap_first(r->token_of_key); rc == DW_OK && key;
       key = treap_after(r->token_of_key, key)) {
    if (!token_in(r, key)->is_left_out) facts.at[facts.count++] = chosen_fact(r, key->entry);
    if (facts.count == GROUP_OPS) rc = replay_record(r, &facts);
  }
  return rc ? rc : replay_record(r, &facts);
}

int replay_missing_choose(struct replay *r, const char *file) {
  struct replay_token *list = r->names->list;
  struct grouping g = {.commit.replay = r};
  int rc = replay_plan_make(&g.plan, file, r->names, r->report.now_ms);
  if (rc == DW_OK) rc = replay_walk(file, r->names, note_key, &g);
  if (rc == DW_OK) rc = end_commit(&g.commit);
  treap_unref(g.commit.keys);
  replay_plan_free(&g.plan);
  for (size_t i = 0; i < r->names->n; i++) group_of(&list[i])->is_left_out |= list[i].deletes_range;
  for (const struct treap_node *next = treap_first(r->token_of_key); rc == DW_OK && next;)
    rc = look_up_keys(r, g.incomplete, &next);
  treap_unref(g.incomplete);
  for (size_t i = 0; i < r->names->n; i++)
    list[i].is_left_out = list[i].is_extra ? list[i - 1].is_left_out : group_of(&list[i])->is_left_out;
  return rc || !r->run.id[0] ? rc : record_chosen_keys(r);
}
