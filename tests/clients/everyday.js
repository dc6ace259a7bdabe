// Sessions, caches, locks and limiters from npm, each set up as its README says. A job does its work, yields while the primary is killed
// and another one takes over, and goes on with the same objects. usage: everyday.js PORT (everyday_test.py)
'use strict';
const assert = require('node:assert/strict');
const { once } = require('node:events');
const { setTimeout: pause } = require('node:timers/promises');
const { default: KeyvRedis } = require('@keyv/redis');
const { createCache } = require('cache-manager');
const express = require('express');
const { rateLimit } = require('express-rate-limit');
const session = require('express-session');
const Redis = require('ioredis');
const { Keyv } = require('keyv');
const { RedisStore: LimitStore } = require('rate-limit-redis');
const { RateLimiterRedis, RateLimiterRes } = require('rate-limiter-flexible');
const { createClient } = require('redis');
const Redlock = require('redlock');
const { restart } = require('./steps');

const url = `redis://127.0.0.1:${process.argv[2]}`;
const HOUR_S = 3600;
const HOUR_MS = 1000 * HOUR_S;
const ignore = () => {}; // errors of a connection while there is no primary
const nodeRedis = createClient({ url }).on('error', ignore);
const ioredis = new Redis(url).on('error', ignore);
const connections = [nodeRedis, ioredis];

async function until(condition) {
  while (!(await condition())) await pause(10);
}

// Returns a function that gets a page.
async function serve(app) {
  const server = app.listen(0, '127.0.0.1');
  server.keepAliveTimeout = 0;
  await once(server, 'listening');
  return (path, cookie = '') => fetch(`http://127.0.0.1:${server.address().port}${path}`, { headers: { cookie } });
}

function newKeyv(namespace) {
  const store = new KeyvRedis(url);
  connections.push(store.client);
  return new Keyv({ store, namespace }).on('error', ignore);
}

async function* sessions() {
  const { RedisStore: SessionStore } = await import('connect-redis');
  const store = new SessionStore({ client: nodeRedis });
  const app = express().use(session({ store, secret: 'of the test', resave: false, saveUninitialized: false }));
  app.get('/click', (req, res) => res.json((req.session.clicks = (req.session.clicks ?? 0) + 1)));
  app.get('/look', (req, res) => res.json(req.session.clicks ?? 0));
  app.get('/logout', (req, res) => req.session.destroy(() => res.json(0)));
  const get = await serve(app);
  const first = await get('/click');
  assert.equal(await first.json(), 1);
  const visit = async (path) => (await get(path, first.headers.get('set-cookie').split(';')[0])).json();
  assert.equal(await visit('/click'), 2);
  yield;
  assert.equal(await visit('/click'), 3);
  const key = `sess:${(await store.ids())[0]}`;
  assert.equal(await ioredis.expire(key, HOUR_S), 1);
  assert.equal(await visit('/look'), 3);
  assert.ok((await ioredis.ttl(key)) > HOUR_S, 'a visit renews the session for a day');
  await visit('/logout');
  assert.equal(await visit('/look'), 0);
  assert.equal(await store.length(), 0);
}

async function* keyv() {
  const cache = newKeyv('things');
  assert.equal(await cache.set('long', { n: 1 }, HOUR_MS), true);
  assert.equal(await cache.set('short', 2, 20), true);
  await cache.setMany([{ key: 'a', value: 3, ttl: HOUR_MS }, { key: 'b', value: 4 }]);
  yield;
  await until(async () => (await ioredis.keys('things*')).length === 3); // keyv would hide a value that the server fails to end
  assert.deepEqual(await cache.getMany(['long', 'short', 'a', 'b']), [{ n: 1 }, undefined, 3, 4]);
  assert.equal(await cache.delete('a'), true);
  await cache.clear();
  assert.deepEqual(await ioredis.keys('things*'), []);
}

async function* cacheManager() {
  const cache = createCache({ stores: [newKeyv('pages')] });
  let made = 0;
  const page = (ms) => cache.wrap('page', () => ++made, ms);
  assert.deepEqual([await page(HOUR_MS), await page(HOUR_MS)], [1, 1]);
  yield;
  assert.equal(await page(HOUR_MS), 1);
  await cache.del('page');
  assert.equal(await page(20), 2);
  await until(async () => (await ioredis.keys('pages*')).length === 0);
  assert.equal(await page(HOUR_MS), 3);
}

async function* redlock() {
  const locks = new Redlock([ioredis]);
  const impatient = new Redlock([ioredis], { retryCount: 0 }).on('clientError', assert.ifError);
  const taken = () => assert.rejects(impatient.lock('door', HOUR_MS), Redlock.LockError);
  const lock = await locks.lock('door', HOUR_MS);
  await taken();
  yield;
  await taken();
  await lock.extend(2 * HOUR_MS);
  assert.ok((await ioredis.pttl('door')) > HOUR_MS);
  await lock.unlock();
  const forgotten = await locks.lock('door', HOUR_MS);
  await ioredis.pexpire('door', 20);
  await locks.lock('door', HOUR_MS);
  await assert.rejects(forgotten.unlock(), Redlock.LockError);
  await taken();
}

async function* rateLimiterFlexible() {
  const limiter = new RateLimiterRedis({ storeClient: ioredis, points: 30, duration: HOUR_S });
  const allowed = async (n) => {
    const tries = await Promise.allSettled(Array.from({ length: n }, () => limiter.consume('visitor')));
    for (const { value, reason } of tries) assert.ok((value ?? reason) instanceof RateLimiterRes, reason?.message);
    return tries.filter(({ value }) => value).length;
  };
  assert.equal(await allowed(20), 20);
  yield;
  assert.equal(await allowed(20), 10);
  const { consumedPoints, msBeforeNext } = await limiter.get('visitor');
  assert.ok(consumedPoints === 40 && msBeforeNext > 0 && msBeforeNext < HOUR_MS);
  await ioredis.pexpire(limiter.getKey('visitor'), 20);
  await until(() => allowed(1));
}

async function* rateLimitRedis() {
  const store = new LimitStore({ sendCommand: (...words) => nodeRedis.sendCommand(words) });
  const get = await serve(express().use(rateLimit({ store, windowMs: HOUR_MS }), (req, res) => res.end()));
  const three = async () => (await Promise.all([get('/'), get('/'), get('/')])).map(({ status }) => status).sort();
  assert.deepEqual(await three(), [200, 200, 200]);
  yield; // the next primary says NOSCRIPT
  assert.deepEqual(await three(), [200, 200, 429]);
}

async function main() {
  await nodeRedis.connect();
  const jobs = [sessions, keyv, cacheManager, redlock, rateLimiterFlexible, rateLimitRedis].map((job) => job());
  for (const job of jobs) await job.next();
  await restart();
  for (const connection of connections) await until(() => connection.ping().catch(ignore));
  for (const job of jobs) assert.ok((await job.next()).done);
}

main().then(() => process.exit(0));
