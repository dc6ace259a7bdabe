"""Moves money from a key in dabbawal to a row in PostgreSQL, in both or in neither. See ../guides/two-phase-commit.md.

    python3 transfer_to_postgres.py 127.0.0.1:6400 transfer alice bob 10
    python3 transfer_to_postgres.py 127.0.0.1:6400 recover [SECONDS]

`recover` finishes the transfers that were prepared at least SECONDS ago. Give it 5 if other transfers may be running.

It needs redis-py and psql, which finds the server through PGHOST and so on. The server needs max_prepared_transactions
above 0, and these tables:

    CREATE TABLE accounts (name text PRIMARY KEY, balance bigint NOT NULL);
    CREATE TABLE transfers (id uuid PRIMARY KEY, payee text NOT NULL REFERENCES accounts);
"""

import subprocess
import sys
from typing import Any

import redis  # type: ignore[import]

DEBIT = """if tonumber(redis.call('GET', KEYS[1]) or 0) < tonumber(ARGV[1]) then return redis.error_reply('not enough money') end
return redis.call('DECRBY', KEYS[1], ARGV[1])"""
CREDIT = """BEGIN;
UPDATE accounts SET balance = balance + :amount WHERE name = :'payee';
INSERT INTO transfers VALUES (:'id', :'payee');
PREPARE TRANSACTION :'gid';"""
LEFT_BEHIND = """SELECT gid FROM pg_prepared_xacts WHERE gid LIKE 'dabbawal:%' AND database = current_database()
AND (:seconds = 0 OR prepared < now() - make_interval(secs => :seconds))"""


def postgres(sql: str, **values: object) -> list[str]:
    variables = [f"--set={name}={value}" for name, value in values.items()]
    return subprocess.run(["psql", "-XqAt", "--set=ON_ERROR_STOP=1", *variables], input=sql, stdout=subprocess.PIPE, text=True,
                          check=True).stdout.split()


def dabbawal(db: redis.Redis, *commands: tuple[object, ...]) -> Any:
    """Sends the commands on one connection, and returns the last reply."""
    pipeline: Any = db.pipeline(transaction=False)
    for command in commands:
        pipeline.execute_command(*command)
    return pipeline.execute()[-1]


def cluster_id(db: redis.Redis) -> str:
    info: Any = db.info("replication")
    return str(info["master_replid"]).zfill(40)[:32]


def follow_decision(db: redis.Redis, gid: str) -> None:
    """Does for PostgreSQL what a dabbawal participant does by itself. It aborts a transfer that is not decided yet."""
    _, decider, txn = gid.split(":")
    decision = dabbawal(db, ("DW.DECISION", txn, decider))
    if decision == "committed":
        postgres("COMMIT PREPARED :'gid'", gid=gid)
    elif decision in ("aborted", "forgotten"):
        postgres("ROLLBACK PREPARED :'gid'", gid=gid)
    else:
        print(f"{gid} needs an operator: this cluster is not its decider, or has lost history", file=sys.stderr)


def transfer(db: redis.Redis, payer: str, payee: str, amount: int) -> None:
    """dabbawal is participant 0, so it prepares first and its commit decides. After an error, run recover and look in `transfers`."""
    if amount <= 0:
        raise ValueError("the amount must be positive")
    decider, txn = cluster_id(db), dabbawal(db, ("DW.TOKEN",))
    gid = f"dabbawal:{decider}:{txn}"
    dabbawal(db, ("MULTI",), ("EVAL", DEBIT, 1, payer, amount), ("DW.PREPARE", txn, "DECIDER", decider, 0, 2))
    try:
        postgres(CREDIT, amount=amount, payee=payee, id=txn, gid=gid)
    except subprocess.CalledProcessError:
        dabbawal(db, ("DW.ABORT", txn))  # this is safe only because no commit has been sent
        raise
    dabbawal(db, ("DW.COMMIT", txn))
    postgres("COMMIT PREPARED :'gid'", gid=gid)
    dabbawal(db, ("DW.DECISION", txn, decider, "CONFIRM", 1))


def recover(db: redis.Redis, seconds: int = 0) -> None:
    for gid in postgres(LEFT_BEHIND, seconds=seconds):
        follow_decision(db, gid)
    # dabbawal keeps each decision until it hears that PostgreSQL has committed. The row in `transfers` proves that.
    for fields in dabbawal(db, ("DW.PREPARED",)):
        entry = fields if isinstance(fields, dict) else dict(zip(fields[::2], fields[1::2], strict=True))
        if entry["state"] == "committed" and postgres("SELECT id FROM transfers WHERE id = :'id'", id=entry["id"]):
            dabbawal(db, ("DW.DECISION", entry["id"], entry["decider"], "CONFIRM", 1))


def main(arguments: list[str]) -> None:
    if (*arguments[1:2], len(arguments)) not in (("transfer", 5), ("recover", 2), ("recover", 3)):
        sys.exit("usage: transfer_to_postgres.py HOST:PORT transfer PAYER PAYEE AMOUNT | HOST:PORT recover [SECONDS]")
    db = redis.Redis.from_url(f"redis://{arguments[0]}", decode_responses=True)
    if arguments[1] == "transfer":
        transfer(db, arguments[2], arguments[3], int(arguments[4]))
    else:
        recover(db, *map(int, arguments[2:]))


if __name__ == "__main__":
    main(sys.argv[1:])
