"""Runs the commands of docs/operations/regions.md, and tests `dabbawal link join` and `link replace`.

usage: regions_test.py SOURCE_DIR BUILD_DIR [SCENE...]
"""
# test: asan coverage

import json
import pathlib
import re
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/integration/erasure")
import clock
from linked import await_disconnected
from markers import in_contact
from nodes import dabbawal, run, tls_context
from processes import HOST, PATIENCE_S, await_
from scenes import PASSWORD, SOURCE, add_user, play, says

PAGE = pathlib.Path(f"{SOURCE}/docs/operations/regions.md").read_text()
SECTIONS = dict(section.split("\n", 1) for section in PAGE.split("\n## ")[1:])
FAST = ("--durability", "os")


def follow(heading, **nodes):
    """A command's output must contain the comment that follows the command."""
    blocks = re.findall(r"^```sh\n(.*?)^```", SECTIONS[heading], re.M | re.S)
    assert blocks
    for block in blocks:
        output = run("timeout", PATIENCE_S, "bash", "-eu", "-c", block.replace("sleep 1", "sleep 0.1"),
                     env={name: node.address for name, node in nodes.items()})
        says(output, *re.findall(r"  # (.*)", block))


def listed(*words):
    return json.loads(dabbawal(*words, "--json"))


def links(node):
    """Returns the settings of each link."""
    settings = "remotes", "prefixes", "user", "credentials", "bytes_per_s", "priority"
    return {link["name"]: {name: link[name] for name in settings} for link in listed("link", "list", node.dir if node.tls else node.resp)}


def rules(node):
    return {rule["prefix"]: rule["rule"] for rule in listed("merge", "list", node.resp)}


def link(verb, new, name, *more, code=0):
    return dabbawal("link", verb, *(getattr(word, "address", word) for word in (new, name, *more)), code=code)


def refused(why, verb, new, name, *more):
    running = [node for node in (new, *more) if hasattr(node, "address")]

    def settings():
        return [(listed("merge", "status", node.resp)["name"], rules(node), links(node)) for node in running]
    before = settings()
    says(link(verb, new, name, *more, code=1), "no cluster was changed", why)
    assert settings() == before


def start_shop(mumbai, chennai, *others):
    for node in mumbai, chennai, *others:
        node.start(*FAST)
    dabbawal("merge", "name", mumbai.resp, "mumbai")
    dabbawal("merge", "set", mumbai.resp, "shop:stock", "bounded")
    dabbawal("merge", "set", mumbai.resp, "shop:balance", "home:mumbai")
    link("join", chennai, "chennai", mumbai, "--prefix", "shop:")
    mumbai.call("INCRBY", "shop:stock", 90)
    mumbai.set("shop:balance", 500)


def move_home(old, new, name):
    dabbawal("merge", "set", old.resp, "shop:balance", f"home:{name}")
    await_("the new home", lambda: rules(new)["shop:balance"] == f"home:{name}")


def the_runbook_works(mumbai, chennai, delhi, rebuilt):
    start_shop(mumbai, chennai, delhi, rebuilt)
    move_home(mumbai, chennai, "chennai")
    dabbawal("link", "remove", mumbai.resp, "chennai")
    dabbawal("link", "add", mumbai.resp, "orders", chennai.resp, "--prefix", "shop:", "--priority", "high", "--rate", "5MiB")
    mumbai.await_status("the link to know its remote", lambda status: status["multi_primary"]["links"][0]["remote_cluster"] == "chennai")
    says(link("join", delhi, "delhi", mumbai, chennai, "--dry-run"), 'delhi: would set the rule for "shop:stock" to bounded')
    assert not rules(delhi) and not links(delhi)
    follow("Join a region", MUMBAI=mumbai, CHENNAI=chennai, DELHI=delhi)
    assert rules(delhi) == rules(mumbai) and delhi.call("MGET", "shop:stock", "shop:balance") == ["90", "500"]
    assert {name: each["prefixes"] for name, each in links(delhi).items()} == {"chennai": ["shop:"], "mumbai": ["shop:"]}
    assert len(link("join", delhi, "delhi", mumbai, chennai).splitlines()) == 1

    assert chennai.call("DECRBY", "shop:balance", 100) == 400
    await_("the payment", lambda: mumbai.call("GET", "shop:balance") == "400")
    before = links(mumbai)
    await_disconnected(chennai.kill(), mumbai, delhi)
    follow("Replace a lost region", MUMBAI=mumbai, DELHI=delhi, NEW_CHENNAI=rebuilt)
    assert links(mumbai) == {**before, "orders": {**before["orders"], "remotes": rebuilt.address}}
    assert rebuilt.call("DECRBY", "shop:balance", 100) == 300 and rebuilt.call("GET", "shop:stock") == "90"
    await_("the next payment", lambda: delhi.call("GET", "shop:balance") == "300")
    follow("A second cluster with the same name", MUMBAI=mumbai, NEW_CHENNAI=rebuilt)
    follow("Upgrades", MUMBAI=mumbai)

    for node, remote in (mumbai, delhi), (delhi, mumbai):
        dabbawal("link", "add", node.resp, "trial", remote.resp, "--prefix", "trial:")
    follow("Unlink a prefix", MUMBAI=mumbai, DELHI=delhi)
    assert delhi.call("LPUSH", "trial:jobs", "one") == 1


def a_backup_replaces_a_region_after_an_interruption(mumbai, chennai, restored):
    start_shop(mumbai, chennai)
    move_home(mumbai, chennai, "chennai")
    dabbawal("merge", "set", mumbai.resp, "shop:old", "set", "--also", chennai.resp)
    url = f"file://{mumbai.processes.dir}/archive"
    dabbawal("backup", url, "--from", chennai.resp)
    move_home(chennai, mumbai, "mumbai")
    chennai.kill()
    dabbawal("merge", "remove", mumbai.resp, "shop:old")
    dabbawal("merge", "set", mumbai.resp, "shop:visits", "counter")
    dabbawal("merge", "set", mumbai.resp, "shop:record", "script:chennai")
    dabbawal("restore", url, restored.dir, "--go-on")
    restored.start(*FAST)

    dabbawal("link", "remove", mumbai.resp, "chennai")
    dabbawal("link", "add", mumbai.resp, "more", chennai.resp, "--prefix", "item:")
    dabbawal("link", "add", mumbai.resp, "orders_moving", restored.resp, "--prefix", "shop:", "--priority", "low")
    refused(f"give --old {chennai.address}", "replace", restored, "chennai", mumbai)
    says(link("replace", restored, "chennai", mumbai, "--old", chennai.address), "mumbai: move the link orders", "accept the incarnation",
         'resolver for "shop:record"')
    assert {name: (each["remotes"], each["priority"]) for name, each in links(mumbai).items()} == {
        "more": (restored.address, "normal"), "orders": (restored.address, "low")}
    assert [each["prefixes"] for each in links(restored).values()] == [["shop:"], ["item:"]]
    assert rules(restored) == rules(mumbai) and restored.call("GET", "shop:stock") == "90"
    says(restored.ask("SET", "shop:balance", 1), "NOTHOME")


def a_region_of_two_nodes_is_rebuilt_at_its_addresses(mumbai, first, second):
    def start():
        first.start(*FAST)
        second.start(*FAST, "--primary", first.peer)
        first.await_followers(1, counting=False)

    chennai = f"{second.address},{first.address}"
    dabbawal("merge", "name", mumbai.start(*FAST).resp, "mumbai")
    mumbai.set("tea", "hot")
    start()
    link("join", chennai, "chennai.in", mumbai, "--prefix", "")
    before = links(mumbai)
    assert (before["chennai_in"]["remotes"], before["chennai_in"]["prefixes"]) == (chennai, [])
    for node in second, first:
        shutil.rmtree(node.kill().dir)
    dabbawal("link", "pause", mumbai.resp, "chennai_in")
    start()
    says(link("join", chennai, "chennai.in", mumbai, code=1), "already knows")
    link("replace", chennai, "chennai.in", mumbai)
    first.set("coffee", "cold")
    await_("the new write", lambda: mumbai.call("GET", "coffee"))
    assert links(mumbai) == before and first.call("GET", "tea") == "hot"


def mistakes_change_nothing(mumbai, chennai, new, early):
    start_shop(mumbai, chennai, new, early)
    refused("is in use", "join", new, "mumbai", mumbai)
    refused("already knows a cluster named mumbai", "join", new, "mumbai", chennai)
    refused("the same cluster", "join", new, "delhi", mumbai, mumbai)
    refused("already linked as chennai", "join", chennai, "delhi", mumbai)
    refused("--prefix", "join", new, "delhi", early)
    refused("link join", "replace", new, "delhi", mumbai)
    refused("still answers", "replace", new, "chennai", mumbai)
    dabbawal("link", "pause", mumbai.resp, "chennai")
    refused(f"still answers at {chennai.address}", "replace", new, "chennai", mumbai)
    dabbawal("merge", "set", chennai.resp, "shop:cart", "set")
    refused('"shop:cart" differ: chennai has set, but mumbai has lww', "join", new, "delhi", mumbai, chennai)
    dabbawal("merge", "set", new.resp, "shop:stock", "counter")
    refused("but the others have bounded", "join", new, "delhi", mumbai)
    says(link("join", new, "delhi", mumbai, "--timeout", "soon", code=2), "not a time")
    dabbawal("merge", "remove", new.resp, "shop:stock")

    chennai.kill()
    early.call("SET", "shop:stock", 90)
    url = f"file://{early.processes.dir}/archive"
    dabbawal("backup", url, "--from", early.resp)
    shutil.rmtree(early.kill().dir)
    dabbawal("restore", url, early.dir, "--go-on")
    refused("Any stock and counters among them that have a shared prefix would count twice", "replace", early.start(), "chennai", mumbai)
    says(link("replace", early, "chennai", mumbai, "--force", "--dry-run"), "would accept")
    dabbawal("merge", "name", early.resp, "chennai")
    dabbawal("merge", "set", early.resp, "shop:stock", "bounded")
    dabbawal("link", "add", early.resp, "nobody", chennai.resp, "--prefix", "shop:")
    await_("the restored stock", lambda: listed("merge", "status", early.resp)["restored_rights"])
    refused("would count twice", "replace", early, "chennai", mumbai)
    dabbawal("merge", "forget", mumbai.resp, "chennai", "--force")
    for verb in "join", "replace":
        refused("has forgotten", verb, new, "chennai", mumbai)


def clusters_with_their_own_users_and_certificates(mumbai, delhi, rebuilt):
    def secure(node, other):
        """Returns its argument for the command."""
        certs, login = f"{node.dir}-certs", pathlib.Path(f"{node.dir}-login")
        dabbawal("certs", "init", "--dir", certs)
        dabbawal("certs", "node", node.name, HOST, "--dir", certs)
        node.start(*FAST, "--tls-dir", f"{certs}/node-{node.name}")
        add_user(node, "root")
        login.mkdir()
        shutil.copy(f"{certs}/ca.crt", login)
        for name, text in ("user", "root"), ("password", PASSWORD):
            (login / name).touch(0o600)
            (login / name).write_text(text)
        dabbawal("user", "add", node.dir, other, "link,read", "--keys", "shop:*", "--new-password-file", login / "password")
        node.tls, node.login = tls_context(certs, certificate=False), ("root", PASSWORD)
        return f"{node.address}={login}"

    def trust(node, remote, name):
        shutil.copytree(f"{remote.dir}-login", f"{node.dir}/link-credentials/{name}", dirs_exist_ok=True)

    old, new, login = secure(mumbai, "delhi"), secure(delhi, "mumbai"), ("--remote-user", "%", "--credentials", "%")
    dabbawal("merge", "name", mumbai.dir, "mumbai")
    mumbai.set("shop:tea", "hot")
    says(link("join", new, "delhi", old, "--prefix", "shop:", code=1), "no cluster was changed", "give --credentials")
    trust(delhi, mumbai, "mumbai")
    says(link("join", new, "delhi", old, "--prefix", "shop:", *login, "--timeout", "0s", code=1), "all changes were made")
    trust(mumbai, delhi, "delhi")
    link("join", new, "delhi", old, *login)
    assert delhi.call("GET", "shop:tea") == "hot"
    dabbawal("merge", "set", mumbai.dir, "shop:balance", "home:delhi", "--also", new)

    await_disconnected(delhi.kill(), mumbai)
    new = secure(rebuilt, "mumbai")
    says(link("replace", new, "delhi", old, *login, "--timeout", "0s", code=1), "all changes were made")
    says(rebuilt.ask("SET", "shop:balance", 1), "CONFLICT")
    trust(rebuilt, mumbai, "mumbai")
    trust(mumbai, rebuilt, "delhi")
    link("replace", new, "delhi", old, *login)
    assert rebuilt.call("GET", "shop:tea") == "hot" and rebuilt.call("SET", "shop:balance", 1) == "OK"
    assert (links(mumbai)["delhi"]["user"], links(mumbai)["delhi"]["credentials"]) == ("mumbai", "delhi")


def a_lost_collection_is_only_described(mumbai, chennai):
    start_shop(mumbai, chennai)
    await_("the feature", lambda: mumbai.ask("RPUSH", "shop:balance:log", "a") == 1)
    await_("the list", lambda: chennai.call("LLEN", "shop:balance:log"))
    for node, name in (mumbai, "chennai"), (chennai, "mumbai"):
        dabbawal("link", "pause", node.resp, name)
    dabbawal("merge", "set", chennai.resp, "shop:balance", "home:chennai", "--force")
    for node in mumbai, chennai:
        node.call("RPUSH", "shop:balance:log", node.name)
    says(link("join", chennai, "chennai", mumbai), "resume the link")
    conflict, = await_("the conflict", lambda: listed("conflicts", "list", mumbai.resp))
    assert conflict["is_description"] is True
    says(dabbawal("conflicts", "list", mumbai.resp), f": {conflict['value']} from mumbai", "(cannot be restored)")
    says(dabbawal("conflicts", "show", mumbai.resp, 1), f"lost:     {conflict['value']}", "cannot be restored")


@clock.controlled()
def two_regions_are_lost_at_once(mumbai, chennai, delhi, new_mumbai, new_chennai):
    def replace_chennai():
        output = link("replace", new_chennai, "chennai", delhi, new_mumbai, "--prefix", "shop:", code=None)
        return "another cluster has replaced mumbai" not in output and output

    start_shop(mumbai, chennai, delhi, new_mumbai, new_chennai)
    link("join", delhi, "delhi", mumbai, chennai)
    assert delhi.call("MGET", "shop:stock", "shop:balance") == ["90", "500"]
    for lost in mumbai, chennai:
        await_disconnected(lost.kill(), delhi)
    says(link("replace", new_mumbai, "mumbai", delhi, "--prefix", "shop:", "--timeout", "0s", code=1), "all changes were made")
    # The first replacement may hear of the old incarnation just before it hears that it is accepted. It is refused until then.
    says(await_("the first replacement to be accepted", replace_chennai), "ready for clients")
    link("replace", new_mumbai, "mumbai", delhi, new_chennai, "--prefix", "shop:")
    assert new_mumbai.call("DECRBY", "shop:balance", 100) == 400
    with in_contact(new_chennai, new_mumbai, delhi, prefix="shop:"):
        assert new_chennai.call("DECRBY", "shop:stock", 90) == 0


def restore_elsewhere(lost, restored):
    url = f"file://{lost.processes.dir}/archive-{lost.name}"
    dabbawal("backup", url, "--from", lost.resp)
    dabbawal("restore", url, restored.dir, "--go-on")


def all_regions_are_restored_at_new_addresses(mumbai, chennai, new_mumbai, new_chennai):
    start_shop(mumbai, chennai)
    restore_elsewhere(mumbai, new_mumbai)
    mumbai.call("DECRBY", "shop:balance", 100)
    await_("the payment", lambda: chennai.call("GET", "shop:balance") == "400")
    restore_elsewhere(chennai, new_chennai)
    for lost in mumbai, chennai:
        lost.kill()
    for node in new_mumbai, new_chennai:
        node.start(*FAST)
    refused("If all regions were restored, use --force", "replace", new_mumbai, "mumbai", new_chennai)
    says(link("replace", new_mumbai, "mumbai", new_chennai, "--force", "--timeout", "0s", code=1), "mumbai: move the link chennai")
    says(new_mumbai.ask("DECRBY", "shop:balance", 100), "CONFLICT")
    link("replace", new_chennai, "chennai", new_mumbai, "--force")
    link("replace", new_mumbai, "mumbai", new_chennai)
    assert new_mumbai.call("DECRBY", "shop:balance", 100) == 300 and new_chennai.call("GET", "shop:stock") == "90"


def a_hub_is_replaced_while_a_region_with_other_keys_is_down(hub, east, west, reports, rebuilt):
    def set_up_west_keys(node):
        dabbawal("merge", "name", node.resp, "hub")
        dabbawal("merge", "set", node.resp, "west:", "home:hub")

    for node in hub, east, west, reports, rebuilt:
        node.start(*FAST)
    set_up_west_keys(hub)
    link("join", west, "west", hub, "--prefix", "west:")
    dabbawal("merge", "name", reports.resp, "reports")
    dabbawal("link", "add", reports.resp, "hub", hub.resp, "--prefix", "east:")
    await_("the puller", lambda: listed("merge", "status", hub.resp)["pulling_clusters"] == "reports")
    link("join", east, "east", hub, "--prefix", "east:")
    hub.set("west:balance", 110)
    await_("the balance", lambda: west.call("GET", "west:balance"))
    await_("the name", lambda: listed("merge", "status", east.resp)["unrelated_clusters"] == "west")
    for node in hub, west:
        node.kill()
    await_disconnected(hub, east)
    refused("the cluster west may have shared other keys with hub", "replace", rebuilt, "hub", east)

    set_up_west_keys(rebuilt)
    dabbawal("link", "add", rebuilt.resp, "west", west.resp, "--prefix", "west:")
    says(link("replace", rebuilt, "hub", east, "--timeout", "0s", code=1), "all changes were made", "the cluster reports is not listed")
    says(rebuilt.ask("INCR", "west:balance"), "until its link west has caught up")
    link("replace", rebuilt, "hub", east, west.start(*FAST), "--old", hub.address)
    assert rebuilt.call("INCR", "west:balance") == 111


def a_listed_cluster_that_shared_nothing_with_the_lost_one_stays_as_it_is(hub, east, west, rebuilt):
    for node in hub, east, west, rebuilt:
        node.start(*FAST)
    dabbawal("merge", "name", hub.resp, "hub")
    link("join", west, "west", hub, "--prefix", "west:")
    link("join", east, "east", hub, "--prefix", "east:")
    await_disconnected(east.kill(), hub)
    before = links(west)
    says(link("replace", rebuilt, "east", hub, west), "west: has no link from east", "ready for clients")
    assert links(west) == before and list(links(rebuilt)) == ["hub"]


play(a_listed_cluster_that_shared_nothing_with_the_lost_one_stays_as_it_is, a_hub_is_replaced_while_a_region_with_other_keys_is_down, the_runbook_works, two_regions_are_lost_at_once, a_backup_replaces_a_region_after_an_interruption, a_region_of_two_nodes_is_rebuilt_at_its_addresses,
     all_regions_are_restored_at_new_addresses, mistakes_change_nothing, clusters_with_their_own_users_and_certificates, a_lost_collection_is_only_described)
