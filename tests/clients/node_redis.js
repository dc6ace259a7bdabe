// node-redis with its defaults: RESP3. usage: node_redis.js PORT
'use strict';
const assert = require('node:assert/strict');
const { createClient, createSentinel } = require('redis');
const { restart, watchdog } = require('./steps');

const port = Number(process.argv[2]);

async function main() {
  const client = createClient({ url: `redis://default:any@127.0.0.1:${port}`, name: 'node-redis' });
  let troubles = 0;
  client.on('error', () => troubles++); // while the server is away
  await client.connect();
  assert.equal((await client.hello()).proto, 3);
  assert.equal(await client.clientGetName(), 'node-redis');
  assert.match(await client.info('server'), /redis_version:7/);
  assert.equal((await client.clientInfo()).resp, 3);
  assert.deepEqual(await client.configGet('appendonly'), { appendonly: 'yes' });
  assert.equal((await client.role()).role, 'master');

  assert.equal(await client.set('nr:a', '1'), 'OK');
  assert.deepEqual(await client.mGet(['nr:a', 'nr:nosuch']), ['1', null]);
  assert.equal(await client.set('nr:a', '2', { condition: 'NX' }), null);
  assert.deepEqual(await client.multi().set('nr:a', '3').get('nr:a').get('nr:nosuch').exec(), ['OK', '3', null]);
  await assert.rejects(client.multi().get('nr:a').addCommand(['SET', 'nr:a', '4', 'FOO']).get('nr:nosuch').exec(), (e) => {
    assert.equal(e.replies[0], '3');
    assert.match(e.replies[1].message, /syntax error/);
    assert.equal(e.replies[2], null);
    return true;
  });

  // Commands of one turn go out in one pipeline.
  const keys = Array.from({ length: 2000 }, (_, i) => `nr:k${i}`);
  await Promise.all(keys.map((k, i) => client.set(k, String(i))));
  assert.deepEqual(await Promise.all(keys.map((k) => client.get(k))), keys.map((_, i) => String(i)));
  const seen = [];
  for await (const page of client.scanIterator({ MATCH: 'nr:k*', TYPE: 'string', COUNT: 100 })) seen.push(...page);
  assert.deepEqual(seen.sort(), [...keys].sort());

  // A connection with subscriptions goes on with other commands.
  const heard = () => {};
  await client.subscribe('+switch-master', heard);
  assert.equal(await client.get('nr:a'), '3');
  await client.unsubscribe('+switch-master', heard);

  // Client-side caching. A PING waits for the invalidations of earlier writes.
  const caching = createClient({ url: `redis://127.0.0.1:${port}`, clientSideCache: { ttl: 0, maxEntries: 0 } });
  await caching.connect();
  for (const value of ['1', '2']) {
    await client.multi().set('nr:cached', value).hSet('nr:hash', 'f', value).exec();
    await caching.ping();
    for (let i = 0; i < 2; i++) {
      assert.equal(await caching.get('nr:cached'), value);
      assert.equal(await caching.hGet('nr:hash', 'f'), value);
    }
  }
  assert.equal(caching.clientSideCache.stats().hitCount, 4);
  await caching.close();

  const sentinel = createSentinel({ name: 'dabbawal', sentinelRootNodes: [{ host: '127.0.0.1', port }] });
  sentinel.on('error', () => {});
  await sentinel.connect();
  assert.equal(await sentinel.get('nr:a'), '3');
  await sentinel.close();

  await restart();
  assert.equal(await client.get('nr:a'), '3');
  assert.equal((await client.hello()).proto, 3);
  assert.equal(await client.clientGetName(), 'node-redis');
  assert.ok(troubles > 0, 'it has lost its connection');
  await client.close();
}

watchdog();
main().then(() => process.exit(0));
