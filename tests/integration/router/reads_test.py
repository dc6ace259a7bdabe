"""Tests the router's default read level, restores and the configuration file. Usage: reads_test.py SOURCE_DIR BUILD_DIR [TEST...]"""
# test: asan tsan coverage

import pathlib
import re
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, Router, run
from processes import await_
from routed import Raw, new_cluster, switch_over
from scenes import play, says


def calls(node, command):
    return int([*re.findall(rf"cmdstat_{command}:calls=(\d+)", node.ask("INFO", "commandstats")), 0][0])


def reads_see_the_writes_of_others(processes):
    nodes = new_cluster(processes, 2)
    router = Router(processes, nodes[0]).start("--default-read=strong", "--timeout=50s").await_followers(1)
    reader = Raw(router)
    for primary, follower in (nodes, nodes[::-1]):
        writer = Raw(primary)
        for i in range(200):
            writer.send(f"SET k {i}").expect("+OK")
            reader.send("GET k", "GET k").expect("$", f"{i}\r", "$", f"{i}\r")
        await_("the follower to serve reads", lambda n=follower, p=primary: reader.call("GET", "k") and router.node(n)["reads"] and calls(p, "dw.readpoint"))
        before = calls(primary, "dw.readpoint")
        reader.send(*["GET k"] * 500).expect(*["$", "199"] * 500)
        assert calls(primary, "dw.readpoint") - before < 100
        switch_over(primary, follower)
        router.await_primary(follower)
    assert not router.status()["session_reads"]
    assert nodes[1].call("DW.READPOINT", router.status()["epoch"]) == -1 == nodes[0].call("DW.READPOINT", 0)


def the_default_keeps_reads_available_and_local(processes):
    primary, follower = new_cluster(processes, 2, regions=("a", "b"))
    primary.set("k", 1)
    await_("the key to arrive", lambda: follower.ask("GET", "k") == "1")
    for flags in ("--region=b", "--timeout=50s"), ("--timeout=50s",), ("--region=a", "--default-read=session"):
        router = Router(processes, primary).start(*flags).await_followers(1)
        await_("session reads", lambda r=router: not r.status()["strong_reads"])
        assert router.call("GET", "k") == "1" and not calls(primary, "dw.readpoint")
        router.stop()

    follower.restart("--region=a")
    auto = Router(processes, primary).start().await_followers(1)
    strict = Router(processes, primary).start("--default-read=strong", "--timeout=1s").await_followers(1)
    await_("strong reads", lambda: auto.call("GET", "k") and calls(primary, "dw.readpoint") and auto.status()["strong_reads"])
    primary.freeze()
    assert auto.call("GET", "k") == "1"
    Raw(strict).send("GET k").expect("-TIMEOUT")
    await_("session reads", lambda: auto.status()["session_reads"] and not auto.status()["strong_reads"])
    primary.thaw()
    await_("strong reads again", lambda: auto.status()["strong_reads"])


def a_strong_pipeline_waits_once(processes):
    primary, follower = new_cluster(processes, 2)
    writer, reader = Raw(primary), Raw(follower).send("DW.READ STRONG WAIT 60000").expect("+OK")
    for i in range(100):
        writer.send(f"SET k {i}").expect("+OK")
        reader.send("GET k", "MGET k").expect("$", f"{i}\r", "*1", "$", f"{i}\r")
    # The read after the blocking one needs no primary, because it had arrived before the first wait.
    reader.send("GET k", "XREAD BLOCK 0 STREAMS s 0", "GET k").expect("$", "99")
    await_("the read to block", lambda: "blocked_clients:1" in follower.ask("INFO", "clients"))
    primary.kill()
    await_("the read to be unblocked", lambda: any(
        follower.call("CLIENT", "UNBLOCK", n) for n in re.findall(r"^id=(\d+)", follower.ask("CLIENT", "LIST"), re.M)))
    reader.expect("*-1", "$", "99").send("DW.READ STRONG WAIT 10", "GET k").expect("+OK", "-STALE")


def a_read_behind_a_blocking_command_is_fresh(processes):
    primary, _ = new_cluster(processes, 2)
    router = Router(processes, primary).start("--default-read=strong", "--timeout=50s").await_followers(1)
    reader = Raw(router).send("GET k").expect("$-1").send("XREAD BLOCK 0 STREAMS s 0", "GET k")
    await_("the read to block", lambda: "blocked_clients:1" in primary.ask("INFO", "clients"))
    points = calls(primary, "dw.readpoint")
    await_("a newer read point", lambda: router.call("GET", "k") is None and calls(primary, "dw.readpoint") > points)
    before = calls(primary, "dw.readpoint") + calls(primary, "get")
    primary.pipeline("SET k 1", "XADD s * f v")
    assert reader.reply() and reader.reply() == "1"
    # The follower may have had the key by chance, so check that the router has asked the primary.
    assert calls(primary, "dw.readpoint") + calls(primary, "get") > before


def a_new_cluster_is_followed(processes):
    primary, follower = new_cluster(processes, 2, "--mode=sync", "--acks=1", "--ack-timeout=50s")
    foreign = Node(processes, "foreign")
    router = Router(processes, primary, foreign).start("--timeout=50s").await_followers(1)
    foreign.start()
    router.await_log(f"{foreign.address}: it has not joined")
    idle = Raw(router).send("SET old 1").expect("+OK")
    follower.freeze()
    lsn = primary.status()["written_lsn"]
    doubtful = Raw(router).send("INCR n")
    await_("the write to be logged", lambda: primary.status()["written_lsn"] > lsn)
    primary.kill()
    follower.kill()
    held = Raw(router).send("INCR held")
    restored = Node(processes, "restored", ports=(follower.listen, follower.resp, follower.http)).start()
    doubtful.expect("-INDOUBT")
    held.expect(":1")
    idle.send("MGET old n", "INCR held").expect("*2", "$-1", "$-1", ":2")
    assert restored.call("GET", "held") == "2" and not foreign.call("DBSIZE")


def an_earlier_epoch_is_followed(processes):
    first, second = new_cluster(processes, 2)
    first.set("k", "saved")
    for node in (second, first):
        shutil.copytree(node.stop().dir, f"{node.dir}.saved")
    first.start()
    second.start()
    first.await_followers(1, counting=False)
    router = Router(processes, first).start("--timeout=50s")
    switch_over(first, second)
    router.await_primary(second)
    c = Raw(router).send("SET k later").expect("+OK")
    for node in (first, second):
        shutil.rmtree(node.kill().dir)
        shutil.move(f"{node.dir}.saved", node.dir)
    first.start()
    second.start()
    router.await_primary(first)
    c.send("GET k", "SET k again").expect("$5", "saved", "+OK")


def options_come_from_a_file(processes):
    node, = new_cluster(processes, 1)
    file = pathlib.Path("router.conf")
    file.write_text("# a comment\nresp = 1\nregion = 'a b'\nno-tokens = yes\ndefault-read = session\n")
    router = Router(processes, node).start(f"--config={file}", "--max-cl=5")  # its --resp overrides the file
    assert router.call("SET", "k", 1) == "OK" and not router.status()["tokens"]
    says(router.get("/metrics"), 'dabbawal_router_strong_reads{region="a b"} 0')
    file.write_text("timeout = 2m\nregoin = a\n")
    says(run("dabbawal-router", f"--config={file}", code=2), "router.conf:1: timeout", "did you mean region", "--nodes LIST is missing")


play(reads_see_the_writes_of_others, the_default_keeps_reads_available_and_local, a_strong_pipeline_waits_once,
     a_read_behind_a_blocking_command_is_fresh, a_new_cluster_is_followed, an_earlier_epoch_is_followed,
     options_come_from_a_file)
