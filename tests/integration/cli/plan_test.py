"""Tests `dabbawal plan`: its input, its ranking, its measurements, and its commands on real servers.

usage: plan_test.py SOURCE_DIR BUILD_DIR
"""
# test: coverage

import json
import os
import random
import re
import socket
import subprocess
import sys
import threading

SOURCE, BUILD = map(os.path.abspath, sys.argv[1:3])
sys.path.insert(0, f"{SOURCE}/tests/support")
from processes import HOST, PATIENCE_S, Processes, await_, free_ports  # noqa: E402

EXAMPLE = f"{SOURCE}/docs/examples/sites.csv"
HEADER = "from,to,rtt_ms,risk,permitted\n"
SITES = HEADER + "Zürich,Genève,3.5,0.02,\nZürich,Wien,12,0.001,\nGenève,Wien,16,0.001,\nZürich,,,,yes\nGenève,,,,yes\nWien,,,,no\n"


def run(*words, data="", code=0):
    data = data.encode() if isinstance(data, str) else data
    ran = subprocess.run([f"{BUILD}/dabbawal", *words], input=data, capture_output=True, timeout=PATIENCE_S, check=False)
    assert code in (None, ran.returncode), ran
    return ran


def plan(data, *options, code=0):
    return json.loads(run("plan", "-", "--json", *options, data=data, code=code).stdout)


def outline(found):
    return [([node["site"] for node in p["nodes"]], p["etcd"][2], p["commit_ms"]) for p in found["placements"]]


def the_example_is_ranked_and_its_gaps_are_reported():
    with open(EXAMPLE) as f:
        example = f.read()
    found = plan(example)
    assert found["missing"] == [{"from": "Chennai", "to": "Kolkata"}, {"from": "Bangalore", "to": "Kolkata"}]
    assert outline(found) == [(["Chennai", "Mumbai", "Bangalore"], "Bangalore", 26), (["Chennai", "Bangalore"], "Mumbai", 26),
                              (["Chennai", "Bangalore", "Delhi"], "Delhi", 26)], outline(found)
    found = plan(example, "--primary", "kolkata", "--sync-time", "400us", "--top", "100")
    assert {p["commit_ms"] for p in found["placements"]} == {40.4, 75.4}
    assert {node["site"] for p in found["placements"] for node in p["nodes"]} == {"Kolkata", "Delhi", "Mumbai"}
    assert not plan(example, "--max-latency", "25ms", code=1)["placements"]


def risks_and_permissions_decide():
    assert outline(plan(SITES)) == [(["Zürich", "Genève"], "Wien", 4.5)]
    assert plan(SITES)["placements"][0]["survives"] == ["Zürich", "Genève", "Wien"]
    assert b"not a site that is permitted" in run("plan", "-", "--primary", "Wien", data=SITES, code=2).stderr
    anywhere = SITES.replace("no", "yes")
    assert outline(plan(anywhere))[0] == (["Zürich", "Wien"], "Genève", 13)
    assert outline(plan(anywhere, "--max-latency", "10"))[0][2] == 4.5
    unknown = anywhere.replace("12,0.001", "12,")
    assert outline(plan(unknown))[0] == (["Genève", "Wien"], "Zürich", 17)
    assert "Missing risk: Zürich and Wien" in run("plan", "-", data=unknown).stdout.decode()


def two_sites_survive_only_the_loss_of_the_minority():
    found = plan("from,to,rtt_ms\nA,B,35\n")
    assert [(p["etcd"], p["survives"]) for p in found["placements"]] == [(["A", "B", "A"], ["B"]), (["A", "B", "B"], ["A"])]


def every_way_to_save_the_file_gives_the_same_plan():
    european = SITES.replace(",", ";").replace(".", ",")
    expected = plan(SITES)
    for data in (
        SITES.encode("utf-8-sig"), SITES.replace(",", "\t").encode("utf-16"), SITES.replace("\n", "\r"), SITES.rstrip(),
        european.replace("\n", "\r\n").replace("0,02", "2\xa0%").encode("cp1252"), "sep=;\n" + european,
        "Our sites,,\n,,\n" + SITES.replace("\n", ",,\n\n") + "# estimates\n", re.sub(r"[^,\n]+", r' "\g<0>"', SITES),
        SITES.replace(HEADER, "From,TO,RTT (ms),Risk (%),Permitted?\n").replace("0.02", "2").replace("0.001", "1E-01"),
        SITES.replace("3.5", '"3,5 ms"').replace("yes", "TRUE") + "wien ,Zürich,12,0.1%\n",
    ):
        assert plan(data) == expected, data
    assert b"such as 'permited'" in run("plan", "-", data="from,to,rtt_ms,permited\nA,B,1,no\n").stderr


def bad_input_is_refused_with_its_line():
    for rows, error in (
        ("A,B,fast", "line 2: the round trip 'fast'"), ("A,B,0", "line 2: the round trip"), ("A,B,1000", "below 1000"),
        ('A,B,"1,234"', "line 2: the round trip '1,234' may have a thousands"), ("A,B,1,2", "line 2: the risk '2'"),
        ("A,B,1\r\n\r\nB,A,2", "line 4: line 2 has other values"), ("A,a,1", "line 2: `from` and `to` are the same"),
        ('"A\nA",B,1\n"C,D,1\n', "line 4: a quoted cell"), ("A,B,1,,,5", "line 2: the row has more cells"),
        ("A,B,1,,no", "line 2: `permitted` belongs"), ("A,,,,maybe", "line 2: `permitted` must be"),
        ("A,,,,yes\nA,,,,no", "line 3: line 2 says the opposite"), ("A,,,,no\nA,B,1", "line 3: no row says whether 'B'"),
        ("Genève,B,1\nB,Gene\u0300ve,1", "line 3: 'Gene\u0300ve' looks like"), ("A B,C,1\nC,a-b.,1", "looks like 'A B' in line 2"),
        ("Total,,380", "line 2: the row of 'Total'"), ("A\x1b[2J,B,1", "line 2: the site name 'A?[2J'"),
        ("A\0B,B,1", "line 2: the site name"), (",B,1", "line 2: the site name"), ("A" * 128 + ",B,1", "1 to 127 bytes"),
        ("".join(f"A,{i},1\n" for i in range(32)), "line 33: the file has more than 32 sites"), ("\n" * 2**20, "more than 1 MiB"),
    ):
        ran = run("plan", "-", data=HEADER + rows, code=2)
        assert error in ran.stderr.decode() and not ran.stdout, (error, ran.stderr)
    for data, error in (("", "no header row"), ("from,to,to,rtt\n", "line 1: the column 'to' appears twice"), ("PK\3\4....", ".xlsx")):
        assert error in run("plan", "-", data=data, code=2).stderr.decode()


def names_stay_text():
    found = plan(HEADER + '"$(id) ""x""\\\'",मुंबई,1\n--São Paulo,site 2,2\n')
    assert [(site["name"], site["region"]) for site in found["sites"]] == [
        ('$(id) "x"\\\'', "id-x"), ("मुंबई", "site-2"), ("--São Paulo", "Sao-Paulo"), ("site 2", "site-4")]
    assert all("$(" not in step["command"] for p in found["placements"] for step in p["commands"])


def measured(status):
    with socket.create_server((HOST, 0)) as server:
        def answer():
            text = json.dumps(status).encode()
            with server.accept()[0] as client:
                client.recv(4096)
                client.sendall(b"$%d\r\n%s\r\n" % (len(text), text))
        threading.Thread(target=answer, daemon=True).start()
        return json.loads(run("plan", "--from", f"{HOST}:{server.getsockname()[1]}", "--json").stdout)


def the_prediction_waits_for_acks_and_for_another_region():
    links = ("a", 200, True), ("b", 5000, False), ("wrong", 35000, True), ("d", 50000, True), ("e", None, True)
    status = {"role": "primary", "node_id": "9", "region": "a", "acks": 1, "latency": {"sync": {"count": 4, "sum_us": 2000}},
              "membership": {"members": [{"node_id": "3", "region": "c"}]},
              "followers": [{"node_id": str(i), "region": region, "round_trip_us": us, "counts": counts}
                            for i, (region, us, counts) in enumerate(links, 1)]}
    found = measured(status)
    assert found["current"] == {"primary": "a", "commit_ms": 35.5}
    assert {(pair["from"], pair["to"], pair["ms"]) for pair in found["round_trips"]} == {("a", "b", 5), ("a", "c", 35), ("a", "d", 50)}
    assert len(found["missing"]) == 7
    assert [measured(status | {"acks": acks})["current"]["commit_ms"] for acks in (3, 4)] == [50.5, None]


def the_commands_create_a_cluster_that_survives_its_primary_site(placement):
    """Each host is a loopback address, on which its servers listen instead of on all interfaces."""
    net = f"127.{random.randrange(100, 250)}.{random.randrange(100, 250)}"
    hosts = {name: f"{net}.{i}" for i, name in enumerate(("DB1", "DB2", "DB3", "DB4", "E1", "E2", "E3"), 1)}
    ports = dict(zip((":2379", ":2380", ":7400", ":6400"), free_ports(4), strict=True))
    os.environ.update(hosts, PATH=f"{BUILD}:{os.environ['PATH']}")

    def filled(step):
        text = re.sub(r"\*|0\.0\.0\.0", hosts.get(step["host"], ""), step["command"])
        return re.sub(r":\d{4}", lambda port: f":{ports[port[0]]}", text)

    def ask(host, *words):
        ran = run(*words, f"{hosts[host]}:{ports[':6400']}", "--tls-dir", "certs/client-admin", "--json", code=None)
        return json.loads(ran.stdout or "{}")

    def write(host):
        address = f"{hosts[host]}:{ports[':6400']}"
        return run("load", address, "-", "--format=tsv", "--tls-dir=certs/client-admin", data="k\tv\n", code=None).returncode == 0

    first, *servers, last = placement["commands"]
    nodes = [step["host"] for step in servers if step["host"].startswith("DB")]
    with Processes("plan") as processes:
        os.chdir(processes.dir)
        subprocess.run(["sh", "-c", filled(first)], stdout=subprocess.DEVNULL, check=True)
        running = {step["host"]: processes.run(step["host"], "sh", "-c", f"exec {filled(step)}") for step in servers}
        await_("all nodes", lambda: sum(f["state"] == "streaming" and f["counts"] for f in ask("DB1", "status").get("followers", ())) == len(nodes) - 1)
        subprocess.run(["sh", "-c", filled(last)], stdout=subprocess.DEVNULL, check=True)
        await_("full protection", lambda: ask("DB1", "status")["regions"]["protection"] == "full")
        await_("a write", lambda: write("DB1"))

        found = await_("a measurement", lambda: (seen := ask("DB3", "plan", "--from")).get("current", {}).get("commit_ms") and seen)
        assert (found["current"]["primary"], found["sync_source"]) == ("Zurich", "measured"), found

        lost = nodes[:placement["nodes"][0]["count"]]
        for host in *lost, "E1":
            running[host].kill()
        await_("a write in another site", lambda: any(write(host) for host in nodes if host not in lost))


the_example_is_ranked_and_its_gaps_are_reported()
risks_and_permissions_decide()
two_sites_survive_only_the_loss_of_the_minority()
every_way_to_save_the_file_gives_the_same_plan()
bad_input_is_refused_with_its_line()
names_stay_text()
the_prediction_waits_for_acks_and_for_another_region()
the_commands_create_a_cluster_that_survives_its_primary_site(plan(SITES)["placements"][0])
