/* The cases of cpp_test.cpp for the feature namespaces. They are in the same translation unit, to save compile time. */
namespace admin = dabbawal::admin;
namespace cluster = dabbawal::cluster;
namespace collections = dabbawal::collections;
namespace feed = dabbawal::feed;
namespace multi = dabbawal::multi_primary;
namespace two_phase = dabbawal::two_phase;
using dabbawal::to_view;
using dabbawal::transaction;

static const std::uint32_t PATIENT_MS = 60000 * PATIENCE;

static std::string address(int port) {
  return "127.0.0.1:" + std::to_string(port);
}

START_TEST(conditions_guard_a_batch) {
  engine db(root / "db");
  const auto missing = db.get_at("a");
  const dw_lsn lsn = db.write(batch().if_absent("a").if_unchanged("a", missing.at).put("a", "one"));
  const auto seen = db.get_at("a");
  ck_assert(!missing.found && *seen.found == "one" && seen.at.lsn == lsn);
  ck_assert(dabbawal::snapshot(db).point().lsn == lsn && db.range().point().lsn == lsn);
  ck_assert(!db.try_write(batch().if_present("a").if_value("a", "one").if_unchanged("a", missing.at).erase("a")));
  ck_assert(dabbawal::failed_condition() == 2u);

  char start[2];
  ck_assert(db.get_into("a", start, sizeof start) == 3u && std::string_view(start, 2) == "on");
  ck_assert(!db.get_into("b", start, sizeof start));
  db.put_for("hour", "1", 3600000);
  auto hour = db.prefix("hour");
  hour.seek_first();
  ck_assert(hour.deadline() == db.deadline("hour") && hour.deadline() > db.now_ms());
}
END_TEST

START_TEST(a_transaction_has_counters_a_token_and_an_asynchronous_commit) {
  engine db(root / "db");
  const dw_token token = dabbawal::make_token();
  dw_lsn answered = 0;
  transaction first(db), again(db), late(db);
  for (transaction *t : {&first, &again}) {
    t->name(token);
    t->add("n", 5);
    t->put_for("hour", "1", 3600000);
    t->put_until("past", "1", 5);
  }
  ck_assert_int_eq(first.try_add("", 1).error().code(), DW_INVALID);
  late.if_unchanged("n", db.get_at("n").at);
  late.put("n", "0");
  const dw_lsn lsn = first.commit();
  again.commit_async([&](result<dw_lsn> done) { answered = done.value(); });
  ck_assert(late.commit_try([](result<dw_lsn> done) { ck_assert_int_eq(done.error().code(), DW_CONFLICT); }));
  db.drain(PATIENT_MS);
  ck_assert(answered == lsn && *db.get("n") == "5" && db.deadline("hour") && !db.get("past"));
}
END_TEST

START_TEST(operations_run_alone_and_in_transactions) {
  using collections::operation;
  engine db(root / "db");
  const auto pushed = operate(db, operation(DW_OP_LIST_PUSH, "l").value("a").value("b").value("c"));
  ck_assert(pushed.count() == 3 && pushed.lsn() > 0);
  dabbawal::snapshot before(db);
  dabbawal::transaction txn(db);
  const auto popped = operate(txn, operation(DW_OP_LIST_POP, "l").reverse().limit(2));
  ck_assert(popped.size() == 2 && to_view(popped[0].value) == "c" && to_view(popped[1].value) == "b");
  operate(txn, operation(DW_OP_ZSET_ADD, "z").name("low", 1).name("high", 5));
  operate(txn, operation(DW_OP_GROUP_CREATE, "s").group("g"));
  const dw_stream_id id = operate(txn, operation(DW_OP_STREAM_ADD, "s").id({7, 1}).field("f", "v")).id();
  operate(txn, operation(DW_OP_EXPIRE_AFTER, "z").ms(3600000));
  txn.commit();
  ck_assert_uint_eq(query(before, operation(DW_OP_LIST_RANGE, "l").range(1)).size(), 2);
  ck_assert_uint_eq(query(db, operation(DW_OP_LIST_RANGE, "l")).size(), 1);
  ck_assert(to_view(query(db, operation(DW_OP_ZSET_RANGE_BY_SCORE, "z").scores(2, 9))[0].name) == "high");
  ck_assert(collections::key_describe(db, "z")->deadline_ms > 0);
  ck_assert_uint_eq(operate(db, operation(DW_OP_GROUP_READ, "s").group("g", "me").limit(9))[0].id.ms, 7);
  ck_assert_uint_eq(operate(db, operation(DW_OP_GROUP_ACK, "s").group("g").entry(id)).count(), 1);
  ck_assert_int_eq(try_query(db, operation(DW_OP_LIST_POP, "l")).error().code(), DW_INVALID);
  ck_assert_int_eq(try_operate(db, operation(DW_OP_LIST_RANGE, "l")).error().code(), DW_INVALID);
  const dw_token token = dabbawal::make_token();
  ck_assert_int_eq(try_operate(db, operation(DW_OP_LIST_POP, "l").limit(1), {}, &token).error().code(), DW_INVALID);

  dw_operation raw = operation(DW_OP_LIST_RANGE, "l").in_c();
  dw_result out;
  ck_assert_int_eq(dw_query(nullptr, nullptr, &raw, &out), DW_INVALID);
  ck_assert_int_eq(dw_query(db.handle(), nullptr, nullptr, &out), DW_INVALID);
  ck_assert_int_eq(dw_snapshot_query(before.handle(), &raw, nullptr), DW_INVALID);
  ck_assert_int_eq(dw_txn_operate(txn.handle(), &raw, &out), DW_INVALID); /* it has ended */
  raw.reserved[3] = 1;
  ck_assert_int_eq(dw_query(db.handle(), nullptr, &raw, &out), DW_INVALID);
}
END_TEST

START_TEST(operations_have_safe_defaults) {
  using collections::operation;
  engine db(root / "db");
  operate(db, operation(DW_OP_LIST_PUSH, "l").value("a").value("b"));
  operate(db, operation(DW_OP_ZSET_ADD, "z").name("low", -1).name("high", 5));
  operate(db, operation(DW_OP_GROUP_CREATE, "s").group("g"));
  for (int i = 0; i < 2; i++) operate(db, operation(DW_OP_STREAM_ADD, "s").field("f", "v"));
  ck_assert_uint_eq(operate(db, operation(DW_OP_STREAM_TRIM, "s")).count(), 0);
  ck_assert_int_eq(try_operate(db, operation(DW_OP_STREAM_TRIM, "s").limit(0)).error().code(), DW_INVALID);
  ck_assert_int_eq(try_operate(db, operation(DW_OP_LIST_TRIM, "l").range(0, 0)).error().code(), DW_INVALID);
  ck_assert_uint_eq(query(db, operation(DW_OP_STREAM_RANGE, "s")).size(), 2);
  ck_assert_uint_eq(query(db, operation(DW_OP_ZSET_RANGE_BY_SCORE, "z")).size(), 2);
  ck_assert_uint_eq(operate(db, operation(DW_OP_LIST_POP, "l")).size(), 1);
  ck_assert_uint_eq(operate(db, operation(DW_OP_GROUP_READ, "s").group("g", "me")).size(), 1);
  ck_assert_uint_eq(operate(db, operation(DW_OP_STREAM_TRIM, "s").limit(0).range(DW_ALL)).count(), 2);
}
END_TEST

START_TEST(hashes_and_sets_are_written_and_read) {
  engine db(root / "db");
  const dw_token token = dabbawal::make_token();
  const auto put = collections::hash_put(db, "h", {{"a", "1"}, {"b", "2"}}, {}, &token);
  ck_assert(put.count == 2 && collections::hash_put(db, "h", {{"a", "9"}}, {}, &token).lsn == put.lsn);
  ck_assert_uint_eq(collections::hash_delete(db, "h", {"b", "c"}).count, 1);
  ck_assert(*collections::hash_get(db, "h", "a") == "1" && !collections::hash_get(db, "h", "b"));
  ck_assert_uint_eq(collections::set_add(db, "s", {"x", "y"}).count, 2);
  ck_assert_uint_eq(collections::set_remove(db, "s", {"y"}).count, 1);
  ck_assert(collections::set_find(db, "s", "x") && !collections::set_find(db, "s", "y"));
  ck_assert_int_eq(thrown([&] { collections::set_find(db, "h", "x"); }), DW_WRONG_TYPE);
  ck_assert(collections::key_describe(db, "s")->type == DW_TYPE_SET && !collections::key_describe(db, "none"));

  dabbawal::snapshot view(db);
  auto fields = collections::read(view, "h", DW_TYPE_HASH);
  ck_assert(fields.count() == 1 && to_view(fields.at(0).name) == "a");
  ck_assert(to_view(*fields.find("a")) == "1" && !fields.find("b"));
  auto all = db.range();
  all.show_collections();
  all.seek_first();
  ck_assert(all.key() == "h" && all.type() == DW_TYPE_HASH);
}
END_TEST

START_TEST(a_feed_continues_at_its_consumers_position) {
  engine db(root / "db");
  feed::consumer_create(db, "audit");
  db.put("a", "1");
  dw_feed_options what{};
  what.consumer = "audit";
  const auto next_key = [](feed::reader &changes) {
    const dw_change *change = changes.next(PATIENT_MS);
    while (change->kind != DW_CHANGE_STRING) change = changes.next(PATIENT_MS);
    return to_view(change->key);
  };
  auto changes = feed::open(db, what);
  ck_assert(next_key(changes) == "a");
  while (changes.next()) continue;
  ck_assert(!changes.dropped());
  const dw_position at = feed::position_parse(feed::position_format(*changes.position()));
  feed::consumer_ack(db, "audit", at);
  ck_assert_uint_eq(feed::consumer_list(db).at(0).position.lsn, at.lsn);
  db.put("b", "2");
  changes = feed::open(db, what);
  ck_assert(next_key(changes) == "b");
  feed::consumer_remove(db, "audit");
  ck_assert(feed::consumer_list(db).empty());
  db.stop();
  ck_assert(feed::try_consumer_create(db, "late").error().in_doubt());
}
END_TEST

START_TEST(an_encrypted_node_is_backed_up_and_restored) {
  dw_master_key key{};
  key.fn = [](void *, char *text, size_t, size_t *length) {
    *length = std::string(64, '7').copy(text, 64);
    return 0;
  };
  engine db = admin::open_encrypted(root / "db", key);
  db.put("a", "1");
  std::uint64_t master_id = 0;
  const size_t before = admin::keys_list(db, master_id).size();
  admin::keys_change(db, DW_KEYS_ROTATE_DATA);
  ck_assert(admin::keys_list(db, master_id).size() == before + 1 && master_id);
  ck_assert(*admin::open_read_only_encrypted(root / "db", key).get("a") == "1");

  const std::string url = "file://" + (root / "archive").string();
  const dw_backup_result made = admin::backup(db, url);
  dw_restore_options how{};
  how.master_key = &key;
  ck_assert(made.made && admin::restore(url, root / "copy", how).lsn == made.lsn);
  engine copy = admin::open_encrypted(root / "copy", key);
  admin::go_on(copy);
  ck_assert(admin::history_get(copy).gap == DW_GAP_RESTORE);
  ck_assert(admin::try_declare_copy_dir(root / "copy").error().code() == DW_LOCKED);
  admin::declare_copy(copy);
  ck_assert(admin::history_get(copy).gap == DW_GAP_COPY);
  ck_assert(*copy.get("a") == "1");
}
END_TEST

START_TEST(a_cluster_that_is_not_a_shard_serves_all_slots) {
  namespace shards = dabbawal::shards;
  engine db(root / "db");
  ck_assert_uint_eq(shards::key_slot("{foo}bar"), 12182);
  ck_assert_int_eq(shards::slot_get(db, 12182).state, DW_SLOT_SERVED);
  ck_assert_int_eq(shards::try_slot_get(db, DW_SLOTS).error().code(), DW_INVALID);
  ck_assert(shards::list(db).empty());
  ck_assert_int_eq(shards::try_status_get(db).error().code(), DW_NOT_FOUND);
}
END_TEST

START_TEST(settings_policies_residency_and_erasure_are_administered) {
  dabbawal::options o;
  o.listen = "127.0.0.1:0";
  engine db(root / "db", o);
  ck_assert_str_eq(admin::version(), dw_version());
  o.ack = DW_ACK_RECEIVED;
  admin::options_change(db, o);
  ck_assert_int_eq(db.status().ack, DW_ACK_RECEIVED);
  admin::overload_target_set(db, 100);
  ck_assert(!admin::try_overload_target_set(db, DW_MAX_OVERLOAD_TARGET_MS + 1));

  admin::policy bulk(DW_POLICY_PREFIX, "log:"), too_long(DW_POLICY_PREFIX, std::string(300, 'x'));
  bulk.priority = too_long.priority = DW_POLICY_BULK;
  admin::policy_set(db, bulk);
  const error refused = admin::try_policy_set(db, too_long).error();
  ck_assert(refused.code() == DW_INVALID && !refused.in_doubt());
  ck_assert(admin::policy_list(db).at(0).name == std::string("log:"));
  admin::policy_remove(db, DW_POLICY_PREFIX, "log:");
  ck_assert(admin::policy_list(db).empty());

  const std::string url = "file://" + (root / "archive").string();
  ck_assert_int_eq(admin::try_residency_set(db, DW_RESIDENCY_RULE, "eu:", "eu").error().code(), DW_RESIDENCY);
  admin::residency_set(db, DW_RESIDENCY_ARCHIVE, url, "eu");
  ck_assert(admin::residency_list(db).at(0).regions == std::string("eu"));
  int copies = 0;
  admin::residency_copies(db, [&](const dw_copy &copy) { copies += copy.kind == DW_COPY_NODE; });
  ck_assert_int_eq(copies, 1);
  ck_assert_int_eq(thrown([&] { admin::residency_copies(db, [](auto &) { throw error(DW_STALE); }); }), DW_STALE);
  ck_assert_int_eq(admin::try_residency_forget(db, "other").error().code(), DW_NOT_FOUND);
  admin::residency_remove(db, DW_RESIDENCY_ARCHIVE, url);
  ck_assert(admin::residency_list(db).empty());

  db.write(batch().put("user:1", "a").put("user:2", "b"));
  const dw_erasure erasure = admin::erase(db, "user:", DW_ERASE_PREFIX);
  ck_assert(erasure.keys == 2 && admin::erasure_list(db).size() == 1 && admin::erasure_get(db, erasure.id)->prefix);
  ck_assert(admin::erasure_unpurged_nodes(db, erasure.id).empty() && admin::erasure_kept_keys(db, erasure.id) == 0);
}
END_TEST

START_TEST(a_follower_is_added_and_promoted) {
  const std::string one = address(test_pick_port()), two = address(test_pick_port());
  dabbawal::options o;
  o.listen = one.c_str();
  engine first(root / "first", o);
  cluster::upgrade_finish(first);
  o.listen = two.c_str();
  o.role = DW_FOLLOWER;
  engine second(root / "second", o);
  ck_assert(cluster::problems(second).code & DW_PROBLEM_NOT_FOLLOWING && !cluster::problems(second).text.empty());
  ck_assert_int_eq(cluster::try_rejoin(second).error().code(), DW_INVALID);
  ck_assert_int_eq(cluster::try_hold_at(second, {DW_HOLD_HERE, 0, 0}).error().code(), DW_INVALID);
  ck_assert_int_eq(cluster::try_forget(first, 12345).error().code(), DW_NOT_FOUND);
  ck_assert_int_eq(cluster::failover_ready(first).code, -1);
  cluster::follow(second, one);
  AWAIT("the new member", cluster::try_member_add(first, two));
  AWAIT("a new priority", cluster::try_member_set(first, two, "priority", "7"));
  const dw_membership members = cluster::member_list(first);
  ck_assert(members.count == 2 && members.member[0].priority + members.member[1].priority == 107);
  AWAIT("a new timeout", cluster::try_set(first, "region-timeout", "7s"));
  ck_assert_uint_eq(cluster::member_list(first).region_timeout_ms, 7000);
  ck_assert_int_eq(cluster::regions_get(first).protection, DW_PROTECTION_OFF);
  AWAIT("the follower to count", cluster::uncounted_followers(first).empty());
  AWAIT("equal settings", cluster::settings_differ(first).empty());

  dw_promote_options handover{};
  handover.handover = 1;
  handover.timeout_ms = PATIENT_MS;
  AWAIT("the promotion", cluster::try_promote(second, handover));
  AWAIT("the new primary", cluster::primary_get(second).is_self);
  ck_assert_int_eq(cluster::try_member_remove(second, "nobody").error().code(), DW_NOT_FOUND);
  cluster::follow(first, "");
}
END_TEST

START_TEST(a_coordinator_makes_a_node_the_primary) {
  etcd_proc etcd{};
  etcd_start(&etcd, root.c_str());
  const std::string url = "etcd://" + address(etcd.client_port), listen = address(test_pick_port());
  dabbawal::options o;
  const std::string absent = address(test_pick_port());
  o.node_id = 1;
  o.peers = absent.c_str();
  o.listen = listen.c_str();
  cluster::coordinator with;
  with.url = url.c_str();
  with.wait_ms = PATIENT_MS;
  with.cluster_name = "cpp";
  with.app_address = "http://127.0.0.1:8080";
  engine db = cluster::open_coordinated(root / "db", o, with);
  AWAIT("the advertised address", cluster::primary_get(db).app_address == std::string(with.app_address));
  db.close();
  etcd_kill9(&etcd);
}
END_TEST

START_TEST(two_engines_commit_together_or_not_at_all) {
  engine a(root / "a"), b(root / "b");
  dw_across_options how{};
  how.flags = DW_PREPARED_ACCEPT_RISK;
  how.timeout_ms = PATIENT_MS;
  const auto transfer = [&] {
    transaction from(a), to(b);
    from.add("n", -5, {-5, 0});
    to.add("n", 5);
    return two_phase::commit_across({{a, from}, {b, to}}, how);
  };
  ck_assert_int_eq(two_phase::prepared_get(b, transfer())->state, DW_TXN_COMMITTED);
  try {
    transfer();
    ck_abort_msg("the second transfer exceeded the bound");
  } catch (const two_phase::across_error &e) {
    ck_assert(e.code() == DW_CONFLICT && e.state == DW_TXN_ABORTED && !e.in_doubt());
  }
  two_phase::recover_across({&a, &b});
  ck_assert(*a.get("n") == "-5" && *b.get("n") == "5" && two_phase::prepared_list(b).empty());
}
END_TEST

START_TEST(a_transaction_is_prepared_and_finished_in_single_steps) {
  engine db(root / "db");
  std::string decider;
  for (int byte : db.status().cluster_id) decider += {"0123456789abcdef"[byte / 16], "0123456789abcdef"[byte % 16]};
  const dw_prepare_options what = {decider.c_str(), 0, 2, nullptr, nullptr, nullptr, DW_PREPARED_ACCEPT_RISK, {}};
  const dw_token id = two_phase::prepared_make_id(db), other = dabbawal::make_token();
  transaction t(db);
  t.put("a", "1");
  const dw_lsn lsn = two_phase::txn_prepare(t, id, what);
  std::string locked;
  two_phase::prepared_locks(db, id, [&](const dw_lock &lock) { locked += to_view(lock.key); });
  ck_assert(locked == "a" && two_phase::txn_state_name(two_phase::prepared_list(db).at(0).state) == "prepared");
  ck_assert(!two_phase::prepared_get(db, other));
  ck_assert_int_eq(two_phase::try_prepared_forget(db, id).error().code(), DW_CONFLICT);
  ck_assert(two_phase::prepared_commit(db, id) > lsn && *db.get("a") == "1");
  ck_assert_int_eq(two_phase::try_prepared_abort(db, id).error().code(), DW_CONFLICT);
  ck_assert_int_eq(two_phase::prepared_decision(db, id, decider, what.flags), DW_TXN_COMMITTED);
  ck_assert_int_eq(two_phase::prepared_confirm(db, id, decider, 1, what.flags), DW_TXN_COMMITTED);
  ck_assert(two_phase::prepared_list(db).empty());
}
END_TEST

#ifdef WITH_SERVER
namespace server = dabbawal::server;

static engine serve(const char *name) {
  dw_server_options quiet{};
  quiet.log = [](void *, dw_log_level, const char *) {};
  return server::open({"--data", root / name, "--listen", "127.0.0.1:0", "--resp", address(test_pick_port())}, quiet);
}

START_TEST(a_server_has_settings_and_metrics_and_takes_part_as_a_remote) {
  engine db = serve("server"), local(root / "local");
  const std::string configured = server::get(db, "ack-timeout")->str();
  server::set(db, "ack-timeout", "77s");
  ck_assert(*server::get(db, "ack-timeout") != configured);
  server::set(db, "ack-timeout", std::nullopt);
  server::reload(db);
  ck_assert(*server::get(db, "ack-timeout") == configured && server::ports(db).http == 0);
  ck_assert(server::metrics(db).str().find("# TYPE dabbawal_") != std::string::npos);

  auto remote = two_phase::remote_open(address(server::ports(db).resp));
  ck_assert(!remote.call({"GET", "n"}));
  remote.queue({"SET", "n", "100"});
  remote.discard();
  remote.queue({"INCRBY", "n", "5"});
  transaction t(local);
  t.add("n", -5);
  two_phase::commit_across({remote, {local, t}}, {nullptr, nullptr, nullptr, PATIENT_MS, DW_PREPARED_ACCEPT_RISK, {}});
  ck_assert(remote.call({"GET", "n"}) == "5" && *local.get("n") == "-5");
}
END_TEST

START_TEST(a_link_merges_and_logs_conflicts) {
  multi::resolver resolve = [](const dw_merge_conflict &conflict, dw_merge_version &merged) {
    merged.value = dabbawal::to_bytes(conflict.count == 2 ? "both" : "?");
    return DW_OK;
  };
  engine east = serve("east"), west = serve("west");
  for (auto [db, name] : {std::pair(&east, "east"), std::pair(&west, "west")}) {
    multi::merge_set_name(*db, name);
    multi::merge_set_rule(*db, "script:", "script:west");
    multi::merge_set_rule(*db, "stock:", "bounded");
    db->write(batch().put("plain", name).put("script:a", name));
  }
  multi::merge_set_resolver(west, &resolve);
  const std::string remotes = address(server::ports(east).resp);
  dw_link_options what{};
  what.remotes = remotes.c_str();
  multi::link_add(west, "east", what);
  AWAIT("the resolver", *west.get("script:a") == "both");
  multi::merge_set_resolver(west, nullptr);

  std::uint64_t id = 0;
  std::string loser, rules;
  AWAIT("the conflict",
        (multi::conflicts_list(west, 0, 9, [&](auto &c) { id = to_view(c.key) == "plain" ? c.id : id; }), id));
  multi::conflict_get(west, id, [&](const dw_conflict &conflict) { loser = to_view(conflict.value); });
  ck_assert(*west.get("plain") != loser && multi::conflict_restore(west, id) && *west.get("plain") == loser);
  multi::merge_rules(west, [&](const dw_merge_rule &rule) { rules += rule.rule; });
  ck_assert(rules == "script:westbounded" && multi::merge_get_status(west).name == std::string("west"));
  west.add("stock:a", 3);
  ck_assert_int_eq(multi::merge_shares(west, "stock:a").at(0).amount, 3);

  multi::link_pause(west, "east");
  const dw_link link = multi::link_list(west).at(0);
  ck_assert(link.paused && multi::link_priority_name(link.priority) == "normal");
  ck_assert(multi::link_state_name(DW_LINK_PAUSED) == "paused");
  multi::link_resume(west, "east");
  ck_assert(!multi::link_list(west).at(0).paused);
  multi::link_remove(west, "east");
  ck_assert(multi::link_list(west).empty() && !multi::try_merge_forget(west, "east"));
  multi::merge_replace(west, "east", multi::merge_get_status(west).incarnation);
  multi::merge_forget(west, "east", DW_MERGE_FORCE);
  ck_assert(!multi::try_merge_relink(west, "") && !multi::try_merge_stop_waiting(west, "north"));
  multi::merge_confirm_starts(west, true);
  ck_assert(multi::merge_get_status(west).confirms_starts);
  multi::merge_unlink(west, "", DW_MERGE_FORCE);
  ck_assert(multi::merge_get_status(west).unlinked_prefixes == 1);
}
END_TEST
#endif

static void add_feature_cases(TCase *t) {
  tcase_add_test(t, conditions_guard_a_batch);
  tcase_add_test(t, a_transaction_has_counters_a_token_and_an_asynchronous_commit);
  tcase_add_test(t, operations_run_alone_and_in_transactions);
  tcase_add_test(t, operations_have_safe_defaults);
  tcase_add_test(t, hashes_and_sets_are_written_and_read);
  tcase_add_test(t, a_feed_continues_at_its_consumers_position);
  tcase_add_test(t, an_encrypted_node_is_backed_up_and_restored);
  tcase_add_test(t, a_cluster_that_is_not_a_shard_serves_all_slots);
  tcase_add_test(t, settings_policies_residency_and_erasure_are_administered);
  tcase_add_test(t, a_follower_is_added_and_promoted);
  tcase_add_test(t, a_coordinator_makes_a_node_the_primary);
  tcase_add_test(t, two_engines_commit_together_or_not_at_all);
  tcase_add_test(t, a_transaction_is_prepared_and_finished_in_single_steps);
#ifdef WITH_SERVER
  tcase_add_test(t, a_server_has_settings_and_metrics_and_takes_part_as_a_remote);
  tcase_add_test(t, a_link_merges_and_logs_conflicts);
#endif
}
