"""Tests that no change of the rules gives a key two homes.   usage: homes_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan coverage

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from linked import apart, await_replies, await_stop, await_support, back_up, conflicts, exchange, link, link_both_ways, merge_status, set_up
from markers import deliver, pull
from nodes import dabbawal
from processes import await_
from scenes import play, says


def set_rule(node, *words):
    dabbawal("merge", "set", node.resp, *words)


def assert_waits(node, key, awaited):
    """The write waits for half of its timeout."""
    node.call("CONFIG", "SET", "ack-timeout", 1000)
    reply = await_("an answer in time", lambda: (text := str(node.ask("DECRBY", key, 100))) and "TIMEOUT" not in text and text)
    says(reply, "CONFLICT", f"once the cluster {awaited.name} has confirmed")
    node.call("CONFIG", "SET", "ack-timeout", 60_000)


def pay_when_ready(node, key):
    return await_("the new home", lambda: isinstance(reply := node.ask("DECRBY", key, 100), int) and [reply])[0]


def a_longer_prefix_gets_its_home_after_the_payments_of_the_old_one(a, b):
    link(a, b)
    a.pipeline("SET own:tenant 500", "SET own:other 500")
    exchange(a, b)
    b.call("DW.LINK", "PAUSE", a.name)
    a.call("DECRBY", "own:tenant", 100)
    set_rule(a, "own:tenant", "home:n2", "--also", b.resp)
    assert_waits(b.kill().start(), "own:tenant", a)
    says(a.ask("DECRBY", "own:tenant", 100), "NOTHOME")
    assert a.call("DECRBY", "own:other", 100) == 400
    b.call("DW.LINK", "RESUME", a.name)
    assert pay_when_ready(b, "own:tenant") == 300

    a.call("DW.LINK", "PAUSE", b.name)
    b.call("DECRBY", "own:tenant", 100)
    for node in a, b:
        dabbawal("merge", "remove", node.resp, "own:tenant")
    assert_waits(a, "own:tenant", b)
    assert a.call("DECRBY", "own:other", 100) == 300
    a.call("DW.LINK", "RESUME", b.name)
    assert pay_when_ready(a, "own:tenant") == 100


def a_cluster_cannot_take_a_part_of_a_home_on_its_own(a, b):
    link(a, b)
    a.call("SET", "own:tenant", 500)
    exchange(a, b)
    set_rule(b, "own:t", "home:n2")
    await_stop(b, a.name, "differ")
    set_rule(b, "own:tenant", "home:n2")
    assert_waits(b, "own:tenant", a)
    assert a.call("DECRBY", "own:tenant", 100) == 400


def two_clusters_that_claim_a_prefix_both_wait(a, b):
    link(a, b)
    a.call("SET", "balance", 500)
    exchange(a, b)
    a.call("DW.LINK", "PAUSE", b.name)
    for node in a, b:
        set_rule(node, "balance", f"home:{node.name}")
    a.call("DW.LINK", "RESUME", b.name)
    assert_waits(a, "balance", b)
    assert_waits(b, "balance", a)
    set_rule(a, "balance", "home:n1", "--also", b.resp)
    assert pay_when_ready(a, "balance") == 400
    await_replies((a, b), ["GET balance"], ["400"])


def a_new_home_cannot_pass_on_what_it_still_waits_for(a, b, c):
    link(b, a, c)
    link_both_ways(a, c)
    a.call("SET", "own:tenant", 500)
    exchange(a, b)
    deliver(a, c)
    for node in b, c:
        node.call("DW.LINK", "PAUSE", a.name)
    a.call("DECRBY", "own:tenant", 100)
    set_rule(a, "own:tenant", "home:n2", "--also", b.resp, "--also", c.resp)
    set_rule(b, "own:tenant", "home:n3")
    exchange(b, c)
    says(c.ask("DECRBY", "own:tenant", 100), "NOTHOME")
    b.call("DW.LINK", "RESUME", a.name)
    assert pay_when_ready(c, "own:tenant") == 300


def an_outer_prefix_is_not_passed_on_while_a_part_of_it_waits(a, b, c):
    link(a, b, c, rules={"own": "home:n1", "own:tenant": "home:n2"})
    b.call("SET", "own:tenant", 500)
    exchange(b, a)
    a.call("DW.LINK", "PAUSE", b.name)
    b.call("DECRBY", "own:tenant", 100)
    for node in a, b, c:
        dabbawal("merge", "remove", node.resp, "own:tenant")
    set_rule(a, "own", "home:n3")
    exchange(a, c)
    says(c.ask("DECRBY", "own:tenant", 100), "NOTHOME")
    a.call("DW.LINK", "RESUME", b.name)
    assert pay_when_ready(c, "own:tenant") == 300


@clock.controlled()
def a_home_that_waits_does_not_expire_what_the_old_one_has_renewed(a, b):
    link(a, b)
    a.pipeline("RPUSH own:tenant:jobs first", "EXPIRE own:tenant:jobs 600")
    exchange(a, b)
    set_rule(b, "own:tenant", "home:n2")
    await_stop(b, a.name, "differ")
    a.pipeline("PERSIST own:tenant:jobs", "RPUSH own:tenant:jobs second")
    clock.advance(700)
    await_("the sweep", lambda: b.redis.info("stats")["expired_keys"])
    set_rule(a, "own:tenant", "home:n2")
    await_("the new home", lambda: isinstance(b.ask("INCR", "own:tenant:ready"), int))
    exchange(a, b)
    await_replies((a, b), ["LRANGE own:tenant:jobs 0 -1"], [["first", "second"]])


def a_part_that_is_taken_by_force_wins_and_other_parts_go_on_waiting(a, b):
    link(a, b)
    a.pipeline("SET own:tenant 500", "SET own:tenant:vip 500")
    with apart(a, b):
        for prefix in "own:tenant:vip", "own:tenant":
            set_rule(b, prefix, "home:n2")
        set_rule(b, "own:tenant", "home:n2", "--force")
        assert b.call("DECRBY", "own:tenant", 100) == 400
        assert_waits(b, "own:tenant:vip", a)
        a.call("INCRBY", "own:tenant", 7)
        set_rule(a, "own:tenant", "home:n2")
    await_replies((a, b), ["GET own:tenant"], ["400"])


def a_write_waits_for_the_confirmation_and_force_ends_the_wait(a, b):
    link(a, b)
    exchange(a, b)
    a.call("CONFIG", "SET", "ack-timeout", 60_000)
    set_rule(a, "next:", "home:n1", "--also", b.resp)
    assert a.call("INCR", "next:order") == 1
    b.kill()
    set_rule(a, "balance", "home:n1")
    assert_waits(a, "balance", b)
    assert a.call("INCR", "next:order") == 2
    set_rule(a, "balance", "home:n1", "--force")
    assert a.call("DECRBY", "balance", 100) == -100


def link_one_way(source, puller):
    pull(puller, source)
    await_("the two to know each other", lambda: puller.name in merge_status(source)["pulling_clusters"] and merge_status(puller)["clusters"])


def a_cluster_that_only_pulls_waits_for_its_source(a, b):
    set_up(a, b)
    link_one_way(a, b)
    a.pipeline("SET own:tenant 500", "SET plain 500")
    deliver(a, b)
    for key in "own:tenant", "plain":
        set_rule(b, key, "home:n2")
        assert_waits(b, key, a)
        a.call("SET", key, 400)
        set_rule(a, key, "home:n2")
        assert pay_when_ready(b, key) == 300


def a_source_takes_keys_from_its_puller_only_by_force(a, b):
    set_up(a, b)
    link_one_way(a, b)
    set_rule(a, "next:", "home:n1", "--also", b.resp)
    assert a.pipeline("INCR next:order", "SET own:tenant 500") == [1, "OK"]
    set_rule(a, "own:tenant", "home:n2", "--force")
    set_rule(b, "own:tenant", "home:n2")
    assert pay_when_ready(b, "own:tenant") == 400
    dabbawal("merge", "remove", a.resp, "own:tenant")
    assert_waits(a, "own:tenant", b)
    set_rule(a, "own:tenant", "home:n1", "--force")
    assert a.call("DECRBY", "own:tenant", 100) == 400


def a_hub_cannot_answer_for_the_home_behind_it(a, hub, c):
    set_up(a, hub, c)
    link_one_way(a, hub)
    link_one_way(hub, c)
    await_("c to know a", lambda: merge_status(c)["clusters"] == 2)
    for prefix in "own:t", "own:tenant", "next:":
        set_rule(hub, prefix, "home:n3", "--force")
        set_rule(c, prefix, "home:n3")
    assert pay_when_ready(c, "next:order") == -100
    assert_waits(c, "own:tenant", a)


def a_former_home_is_awaited_after_its_rule_was_removed(a, b):
    set_up(a, b)
    link_one_way(a, b)
    a.call("SET", "own:tenant", 500)
    set_rule(a, "own", "home:n2")
    assert pay_when_ready(b, "own:tenant") == 400
    dabbawal("merge", "remove", a.resp, "own")
    set_rule(a, "own", "home:n1")
    assert_waits(a, "own:tenant", b)
    set_rule(a, "own", "home:n1", "--force")
    a.call("SET", "own:tenant", 77)
    await_replies([b], ["GET own:tenant"], ["77"])


def a_cluster_cannot_end_its_wait_by_passing_the_home_on(a, b, c):
    link(a, b, c)
    link_both_ways(b, c)
    a.call("SET", "own:tenant", 500)
    for other in a, c:
        exchange(b, other)
    dabbawal("merge", "remove", b.resp, "own")
    for home in "home:n2", "home:n3":
        set_rule(b, "own", home)
    for other in a, c:
        await_stop(other, b.name, "has home:n3")
    says(c.ask("DECRBY", "own:tenant", 100), "NOTHOME")
    assert a.call("DECRBY", "own:tenant", 100) == 400


def a_restored_source_waits_if_it_has_lost_a_move(a, b):
    set_up(a, b)
    link_one_way(a, b)
    a.call("SET", "own:tenant", 500)
    restore = back_up(a)
    set_rule(a, "own", "home:n2")
    assert pay_when_ready(b, "own:tenant") == 400
    restore().await_log(f"the cluster {b.name} has pulled writes that this cluster has lost")
    says(a.ask("DECRBY", "own:tenant", 100), "which only pulls")


@clock.controlled()
def the_later_of_two_forced_moves_wins(a, b):
    set_up(a, b, rules={"own": "home:n1", "next:": "home:n1"})
    link_one_way(a, b)
    for prefix in "next:", "own":
        set_rule(b, prefix, "home:n2", "--force")
    b.call("SET", "own:tenant", 1)
    clock.advance(1)
    set_rule(a, "own", "home:n1", "--force")
    a.call("SET", "own:tenant", 2)
    await_replies([b], ["GET own:tenant"], ["2"])
    await_("the move", lambda: "NOTHOME" in str(b.ask("SET", "own:other", 1)))


def a_restore_does_not_bring_back_the_move_of_an_earlier_rule(a, b, c):
    link(b, a, c)
    a.call("SET", "own:tenant", 500)
    set_rule(a, "own", "home:n2")
    assert pay_when_ready(b, "own:tenant") == 400
    await_("the move", lambda: "home:n2" in dabbawal("merge", "list", c.resp))
    restore = back_up(c)
    for rule in "lww", "home:n1":
        set_rule(a, "own", rule, "--also", b.resp, "--also", c.resp)
    assert pay_when_ready(a, "own:tenant") == 300
    restore()
    await_stop(b, c.name, "differ")
    says(b.ask("DECRBY", "own:tenant", 100), "NOTHOME")
    says(dabbawal("merge", "set", c.resp, "own", "home:n1", code=1), "remove the rule here")
    dabbawal("merge", "remove", c.resp, "own")
    dabbawal("link", "replace", c.resp, c.name, a.resp, b.resp, "--force")
    set_rule(a, "own", "home:n3")
    assert pay_when_ready(c, "own:tenant") == 200


def a_rule_that_is_set_again_still_delivers_its_move(a, hub, c):
    link(hub, a, c)
    a.call("SET", "own:tenant", 500)
    deliver(a, c)
    c.stop()
    set_rule(a, "own", "home:n3")
    await_("the move", lambda: "home:n3" in dabbawal("merge", "list", hub.resp))
    dabbawal("merge", "remove", hub.resp, "own")
    set_rule(hub, "own", "home:n3")
    assert pay_when_ready(c.start(), "own:tenant") == 400


def a_puller_that_has_given_a_home_back_accepts_a_later_move(a, b):
    set_up(a, b)
    link_one_way(a, b)
    set_rule(b, "own", "home:n2", "--force")
    dabbawal("merge", "remove", b.resp, "own")
    set_rule(b, "own", "home:n1")
    a.call("SET", "own:tenant", 500)
    set_rule(a, "own", "home:n2")
    assert pay_when_ready(b, "own:tenant") == 400


def a_home_gives_up_its_rule_only_if_no_failover_can_lose_that(a, b, follower):
    link(a, b)
    follower.start("--primary", a.peer).await_lsn("applied_lsn", a.set("copied", 1))
    follower.stop()
    a.await_followers(0)
    for words in ("SET", "own", "lww"), ("REMOVE", "own"):
        says(a.ask("DW.MERGE", *words), "NOREPLICAS")
    set_rule(a, "own", "lww", "--force")


def a_new_home_waits_only_for_the_keys_that_no_link_carries_any_more(a, b):
    link(a, b)
    a.call("SET", "own:tenant", 500)
    exchange(a, b)
    for node, source in (a, b), (b, a):
        dabbawal("link", "remove", node.resp, source.name)
        dabbawal("link", "add", node.resp, source.name, source.resp, "--prefix", "own:t")
    set_rule(a, "own:", "home:n2", "--also", b.resp)
    assert pay_when_ready(b, "own:tenant") == 400
    assert_waits(b, "own:other", a)


def link_a_part(a, b, rules):
    set_up(a, b, rules=rules)
    for node, source in (a, b), (b, a):
        dabbawal("link", "add", node.resp, source.name, source.resp, "--prefix", "own:")
    await_support(a, b)


def take_over(new, old, prefix):
    """Both pay while they are apart, and the old home writes last."""
    await_("the old home", lambda: old.ask("SET", "own:tenant", 500) == "OK")
    await_replies([new], ["GET own:tenant"], ["500"])
    for node, source in (new, old), (old, new):
        node.call("DW.LINK", "PAUSE", source.name)
    set_rule(new, prefix, f"home:{new.name}", "--force")
    assert new.call("DECRBY", "own:tenant", 400) == 100
    clock.advance(1)
    old.call("INCRBY", "own:tenant", 7)
    for node, source in (new, old), (old, new):
        node.call("DW.LINK", "RESUME", source.name)
    await_stop(new, old.name, "differ")
    set_rule(old, prefix, f"home:{new.name}")
    await_replies((new, old), ["GET own:tenant"], ["100"])
    assert conflicts(new)[-1]["value"] == "507"


@clock.controlled()
def a_forced_home_wins_if_links_carry_a_part_of_its_prefix(a, b):
    link_a_part(a, b, {"own": "home:n1"})
    take_over(b, a, "own")
    take_over(a, b, "own")


@clock.controlled()
def a_home_that_cannot_receive_a_forced_move_stops_the_link(a, b):
    link_a_part(a, b, {"own": "home:n1"})
    take_over(b, a, "own:")


play(a_restore_does_not_bring_back_the_move_of_an_earlier_rule, a_home_gives_up_its_rule_only_if_no_failover_can_lose_that,
     a_new_home_waits_only_for_the_keys_that_no_link_carries_any_more, a_rule_that_is_set_again_still_delivers_its_move,
     a_puller_that_has_given_a_home_back_accepts_a_later_move,
     a_cluster_that_only_pulls_waits_for_its_source, a_source_takes_keys_from_its_puller_only_by_force,
     a_hub_cannot_answer_for_the_home_behind_it, a_forced_home_wins_if_links_carry_a_part_of_its_prefix,
     a_home_that_cannot_receive_a_forced_move_stops_the_link, a_former_home_is_awaited_after_its_rule_was_removed,
     a_cluster_cannot_end_its_wait_by_passing_the_home_on, a_restored_source_waits_if_it_has_lost_a_move, the_later_of_two_forced_moves_wins,
     a_longer_prefix_gets_its_home_after_the_payments_of_the_old_one, a_cluster_cannot_take_a_part_of_a_home_on_its_own,
     two_clusters_that_claim_a_prefix_both_wait, a_new_home_cannot_pass_on_what_it_still_waits_for,
     an_outer_prefix_is_not_passed_on_while_a_part_of_it_waits, a_home_that_waits_does_not_expire_what_the_old_one_has_renewed,
     a_part_that_is_taken_by_force_wins_and_other_parts_go_on_waiting, a_write_waits_for_the_confirmation_and_force_ends_the_wait)
