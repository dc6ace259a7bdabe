// The BullMQ producer and worker of trial.py. See jobs.py. Usage: node bullmq_jobs.js produce|work
const { appendFileSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');

const { TRIAL_SENTINELS, TRIAL_SERVICE, TRIAL_DB, TRIAL_LOG, TRIAL_JOBS } = process.env;
const connection = {
  sentinels: TRIAL_SENTINELS.split(',').map((port) => ({ host: '127.0.0.1', port: Number(port) })),
  name: TRIAL_SERVICE,
  db: Number(TRIAL_DB),
};
const log = (event, job) => appendFileSync(TRIAL_LOG, `${event} ${job}\n`);
const warn = (error) => console.error(error.message);

async function perform(job) {
  if (job.id.endsWith('2') && job.attemptsMade === 0) throw new Error('this job fails once');
  log('finished', job.id);
}

async function produce() {
  const queue = new Queue('trial', { connection }).on('error', warn);
  for (let n = 0; n < Number(TRIAL_JOBS); n++) {
    const jobId = `bullmq-job-${n}`;
    try {
      await queue.add('perform', {}, { jobId, delay: n % 10 === 1 ? 1000 : 0, attempts: 4, backoff: 1000 });
      log('acknowledged', jobId);
    } catch (error) {
      warn(error);
      await sleep(200);
    }
    await sleep(50);
  }
  await queue.close();
}

if (process.argv[2] === 'produce') produce();
else new Worker('trial', perform, { connection, concurrency: 4, lockDuration: 10000, stalledInterval: 5000 }).on('error', warn);
