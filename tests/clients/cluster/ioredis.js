// The ioredis side of cluster_test.py.
'use strict';
const assert = require('node:assert/strict');
const { Cluster } = require('ioredis');
const { seeds, name, ca, login, FIXED_KEYS, TIMEOUT_MS, report, repeat } = require('./rounds');

function connect(options) {
  const redisOptions = { ...login, tls: ca && { ca }, connectTimeout: TIMEOUT_MS };
  return new Cluster(seeds, { redisOptions, slotsRefreshTimeout: TIMEOUT_MS, ...options })
    .on('error', (error) => report('connection', error));
}

async function results(batch) {
  return (await batch.exec()).map(([error, value]) => (assert.ifError(error), value));
}

const client = connect(), blocking = connect(), replicas = connect({ scaleReads: 'all' });
client.defineCommand('take', { numberOfKeys: 1, lua: "redis.call('INCR', KEYS[1]) return redis.call('GETDEL', KEYS[1])" });

connect().on('message', () => report('subscribe')).subscribe(`${name}:news`);
const sharded = connect({ shardedSubscribers: true }).on('smessage', () => report('ssubscribe'));
sharded.once('ready', () => sharded.ssubscribe(`${name}:local`));

repeat({
  async commands(key) {
    assert.equal(await client.incr(key), 1);
    assert.equal(await client.getdel(key), '1');
  },
  async pipeline(key) {
    assert.deepEqual(await results(client.pipeline().incr(`{${key}}1`).incr(`{${key}}1`).get(`{${key}}2`).del(`{${key}}1`)), [1, 2, null, 1]);
  },
  async transaction(key) {
    assert.deepEqual(await results(client.multi().incr(`{${key}}1`).incr(`{${key}}2`).del(`{${key}}1`, `{${key}}2`)), [1, 1, 2]);
  },
  async script(key) {
    assert.equal(await client.take(key), '1');
  },
  async pop() {
    assert.equal((await blocking.blpop(`${name}:queue`, 0))[1], 'work');
  },
  // As in Redis, a scan can miss or repeat keys that move.
  async scan() {
    const pages = await Promise.all(client.nodes('master').map((node) => node.scanStream({ match: 'fixed:*', count: 1000 }).toArray()));
    return pages.flat(2).length === FIXED_KEYS;
  },
  async replica(_key, n) {
    assert.equal(await replicas.get(`fixed:${n % FIXED_KEYS}`), String(n % FIXED_KEYS));
  },
  publish: () => client.publish(`${name}:news`, 'hello'),
  spublish: () => client.spublish(`${name}:local`, 'hello'),
});
