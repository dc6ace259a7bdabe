// The ioredis side of clients_test.py, which describes the work and the arguments.
const assert = require("node:assert");
const { setTimeout: sleep } = require("node:timers/promises");
const Redis = require("ioredis");

let running = true;
process.stdin.on("end", () => (running = false)).resume();

function connect() {
  // The library would hide a closed connection from this test.
  return new Redis(Number(process.argv[2]), "127.0.0.1").on("reconnecting", () => assert.fail("the connection closed"));
}

// Returns false if a watched key has changed.
async function commit(transaction) {
  const results = await transaction.exec();
  for (const [error] of results ?? []) assert.ifError(error);
  return results !== null;
}

async function work(name) {
  const writer = connect(), reader = connect(), account = `${name}:account`;
  let n = 0;
  while (running) {
    assert.strictEqual(await writer.incr(name), ++n);
    assert.strictEqual(Number(await reader.get(name)), n);
    assert(await commit(writer.multi().decr("bank").incr(account)));
    for (let done = false; !done; ) {
      await writer.watch("bank");
      done = await commit(writer.multi().set("bank", Number(await writer.get("bank")) - 1).incr(account));
    }
    assert.strictEqual(Number(await reader.get(account)), 2 * n);
    await sleep(20);
  }
  console.log(name, String(n));
  writer.disconnect();
  reader.disconnect();
}

process.argv.slice(3).forEach(work);
