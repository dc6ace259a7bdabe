"""docs/examples/wallet.c books each payment once, however often it is killed and its payments are sent again: alone, and as a
pair whose primary changes.

usage: wallet_test.py SOURCE_DIR BUILD_DIR
"""

import random
import re
import signal
import subprocess
import sys

SOURCE, BUILD = sys.argv[1:3]
sys.path.insert(0, f"{SOURCE}/tests/support")
from processes import HOST, PATIENCE_S, Processes, await_, free_ports  # noqa: E402

PEOPLE = ["anna", "ravi", "mira"]


class Wallet:
    def __init__(self, test, name, *pair):
        self.command, self.log = [f"{test.dir}/wallet", f"{test.dir}/{name}", *pair], f"{test.dir}/{name}.log"
        self.test = test
        self.start()

    def start(self):
        with open(self.log, "a") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, bufsize=1)
        self.test.running.append(self.process)

    def ask(self, line):
        self.process.stdin.write(line + "\n")
        return self.process.stdout.readline().strip()

    def send(self, payments, answers, kill_after=None):
        """Sends them all at once, and hears their answers, or so many: then it is killed over the others."""
        self.process.stdin.write("".join(f"{p}\n" for p in payments))
        for payment in payments[:kill_after]:
            code, lsn = self.process.stdout.readline().split()
            assert code in ("DW_OK", "DW_CONFLICT", "DW_NOT_ENOUGH_FOLLOWERS", "DW_TIMEOUT"), code
            if code == "DW_OK":
                assert answers.setdefault(payment, lsn) == lsn, f"{payment} was booked twice: {answers[payment]}, {lsn}"
            else:
                assert payment not in answers, f"{payment} was booked, and is {code}"
        if kill_after is not None:
            self.process.send_signal(signal.SIGKILL)
            self.process.wait(PATIENCE_S)

    def end(self):
        """Returns the balances."""
        said, _ = self.process.communicate(timeout=PATIENCE_S)
        assert self.process.returncode == 0
        return {name: int(balance) for name, balance in re.findall(r"(\w+) has (-?\d+)", said)}


def payments(wallet, n):
    made = [f"{wallet.ask('new')} bank {name} 500" for name in PEOPLE]
    return made + [f"{wallet.ask('new')} {' '.join(random.sample(PEOPLE, 2))} {random.randrange(1, 300)}" for _ in range(n)]


def check(balances, answers):
    expected = dict.fromkeys(["bank", *PEOPLE], 0)
    for payment in answers:
        _, giver, taker, amount = payment.split()
        expected[giver] -= int(amount)
        expected[taker] += int(amount)
    assert balances == expected, f"{balances}, but the payments booked come to {expected}"
    assert sum(balances.values()) == 0 and min(balances[name] for name in PEOPLE) >= 0, balances


def alone(test):
    wallet, answers = Wallet(test, "alone"), {}
    due = payments(wallet, 200)
    for _ in range(15):
        wallet.send(due, answers, random.randrange(len(due)))
        wallet.start()
    wallet.send(due, answers)
    never = wallet.ask("new")
    assert wallet.ask(never) == "DW_NOT_FOUND 0"
    assert wallet.ask(f"{never} bank anna 1").startswith("DW_CONFLICT")
    assert wallet.ask(due[0].split()[0]) == f"DW_OK {answers[due[0]]}"
    check(wallet.end(), answers)
    print(f"alone: {len(answers)} of {len(due)} payments booked once, killed 15 times")


def await_ok(what, wallet, line):
    await_(what, lambda: wallet.ask(line).startswith("DW_OK"))


def pair(test):
    ports = [f"{HOST}:{port}" for port in free_ports(2)]
    primary = Wallet(test, "first", ports[0], ports[1], "primary")
    other = Wallet(test, "second", ports[1], ports[0], "follower")
    answers, due = {}, payments(primary, 60)
    for _ in range(4):
        await_ok("the first payment", primary, due[0])
        primary.send(due, answers, random.randrange(len(due)))
        await_ok("a promotion", other, "promote")
        primary.start()
        primary, other = other, primary
    await_ok("the first payment", primary, due[0])
    primary.send(due, answers)
    check(primary.end(), answers)
    print(f"a pair: {len(answers)} of {len(due)} payments booked once, over 4 failovers")


with Processes("wallet") as test:
    program = f"{SOURCE}/docs/examples/wallet.c"
    with open(program) as f:
        assert len(f.readlines()) < 100
    subprocess.run(["cc", "-std=c17", "-Wall", "-Wextra", "-Wconversion", "-Wshadow", "-Werror", program,
                    f"-I{SOURCE}/engine/include", f"-L{BUILD}", f"-Wl,-rpath,{BUILD}", "-ldabbawal", "-o", f"{test.dir}/wallet"], check=True)
    alone(test)
    pair(test)
