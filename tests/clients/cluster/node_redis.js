// The node-redis side of cluster_test.py.
'use strict';
const assert = require('node:assert/strict');
const { createCluster } = require('redis');
const { seeds, name, ca, login, FIXED_KEYS, TIMEOUT_MS, report, repeat } = require('./rounds');

function connect(options) {
  const defaults = { ...login, socket: { connectTimeout: TIMEOUT_MS, ...(ca && { tls: true, ca }) } };
  return createCluster({ rootNodes: seeds.map((socket) => ({ socket })), defaults, ...options })
    .on('error', (error) => report('connection', error))
    .connect();
}

async function main() {
  const [client, blocking, replicas] = await Promise.all([connect(), connect(), connect({ useReplicas: true })]);
  await (await connect()).subscribe(`${name}:news`, () => report('subscribe'));
  await (await connect()).sSubscribe(`${name}:local`, () => report('ssubscribe'));
  repeat({
    async commands(key) {
      assert.equal(await client.incr(key), 1);
      assert.equal(await client.getDel(key), '1');
    },
    async pipeline(key) {
      assert.deepEqual(await Promise.all([0, 1, 2, 3].map((n) => client.incr(`${key}:${n}`))), [1, 1, 1, 1]);
      assert.deepEqual(await Promise.all([0, 1, 2, 3].map((n) => client.del(`${key}:${n}`))), [1, 1, 1, 1]);
    },
    async transaction(key) {
      assert.deepEqual(await client.multi().incr(`{${key}}1`).incr(`{${key}}2`).del([`{${key}}1`, `{${key}}2`]).exec(), [1, 1, 2]);
    },
    async script(key) {
      assert.equal(await client.eval("redis.call('INCR', KEYS[1]) return redis.call('GETDEL', KEYS[1])", { keys: [key] }), '1');
    },
    async pop() {
      assert.equal((await blocking.blPop(`${name}:queue`, 0)).element, 'work');
    },
    // As in Redis, a scan can miss or repeat keys that move.
    async scan() {
      let found = 0;
      for (const master of [...client.masters])
        for await (const page of (await client.nodeClient(master)).scanIterator({ MATCH: 'fixed:*', COUNT: 1000 })) found += page.length;
      return found === FIXED_KEYS;
    },
    async replica(_key, n) {
      assert.equal(await replicas.get(`fixed:${n % FIXED_KEYS}`), String(n % FIXED_KEYS));
    },
    publish: () => client.publish(`${name}:news`, 'hello'),
    spublish: () => client.sPublish(`${name}:local`, 'hello'),
  });
}

main();
