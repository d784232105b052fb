/** `logdrive queue` and `logdrive webhook` against a real node. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { logdrive, logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { TEST_CERTIFICATE, TEST_KEY } from '../support/test-certificate.ts';
import { Running, runProgram } from './support/command-line.ts';
import { TestCluster } from './support/test-cluster.ts';

const folder = mkdtempSync(join(tmpdir(), 'logdrive-queues-'));
let cluster: TestCluster;
/** They would work forever if a test fails. */
const workers: Running[] = [];

beforeAll(async () => {
  cluster = await TestCluster.create({ isNear: true, nodes: 1 });
});

afterAll(async () => {
  await cluster[Symbol.asyncDispose]();
  rmSync(folder, { recursive: true, force: true });
});

afterEach(() => {
  for (const worker of workers.splice(0)) worker.process.kill('SIGKILL');
});

function start(...given: ConstructorParameters<typeof Running>): Running {
  const worker = new Running(...given);
  workers.push(worker);
  return worker;
}

const words = (command: string, ...more: readonly string[]): string[] => [
  ...command.split(' ').filter(Boolean),
  ...['-s', cluster.servers],
  ...more,
];

async function resultOf(command: string): Promise<Record<string, unknown>> {
  return JSON.parse((await logdriveOk(words(command, '--output', 'json'))).stdout.toString());
}

/** A topic with a queue, and these records. */
async function withQueue(topic: string, flags: string, values: readonly string[]): Promise<void> {
  await logdriveOk(words(`topic create ${topic}`));
  await logdriveOk(words(`queue create ${topic} work ${flags}`));
  await logdriveOk(words(`produce ${topic}`), { stdin: values.map((value) => `${value}\n`).join('') });
}

/** Until no record of the queue is open. */
async function done(topic: string): Promise<void> {
  const isDone = async (): Promise<boolean> => {
    const { partitions } = (await resultOf(`queue info ${topic} work`)) as { partitions: Record<string, number>[] };
    return partitions.every(({ held, waiting, leaving, lag }) => held! + waiting! + leaving! + lag! === 0);
  };
  await eventually(isDone, { what: `the end of the work on ${topic}` });
}

interface DeadLetter {
  readonly value: string;
  readonly reason: string;
  readonly deliveries: number;
}

async function deadLettersOf(topic: string): Promise<readonly DeadLetter[]> {
  const { stdout } = await logdriveOk(words(`consume ${topic}.dead -e --json`));
  const records = stdout.toString().trim().split('\n').filter(Boolean);
  return records.map((line) => {
    const { value, headers } = JSON.parse(line);
    const { reason, deliveries } = JSON.parse(headers['logdrive-dead']);
    return { value, reason, deliveries };
  });
}

test('queues are created, listed, described and deleted', async () => {
  await logdriveOk(words('topic create orders --partitions 2'));
  const settings = {
    name: 'mails',
    from: 'latest',
    holdMs: 10_000,
    maxDeliveries: 3,
    backoffMs: [1_000, 60_000],
    deadLetters: 'failed',
    ratePerSecond: 50,
    order: 'key',
    share: null,
    perKey: 2,
    ratePerKey: null,
    paused: null,
    expiresAfterMs: null,
    concurrency: null,
    history: null,
    jitterPercent: null,
    retries: null,
    maxCrashes: null,
  };
  const flags = '--from latest --hold 10s --max-deliveries 3 --backoff 1s,1m --dead-letters failed --rate 50';
  const byKey = '--order key --per-key 2';
  const counts = { held: 0, waiting: 0, leaving: 0, lag: 0, dead: 0, oldestSeconds: 0, donePerSecond: 0 };
  const jobs = { waiting: 0, running: 0, postponed: 0, dead: 0 };
  const partition = { ...counts, jobs, firstOpen: 0, blocked: null, stopped: null };
  const info = {
    topic: 'orders',
    ...settings,
    workers: 0,
    partitions: [0, 1].map((at) => ({ partition: at, ...partition })),
  };
  expect(await resultOf(`queue create orders mails ${flags} ${byKey}`)).toEqual(info);
  expect(await resultOf('queue info orders mails')).toEqual({ ...info, completed: 0 });
  await resultOf('queue create orders all --without-dead-letters');
  expect(await resultOf('queue ls orders')).toMatchObject([settings, { name: 'all', deadLetters: false }]);
  const text = (await logdriveOk(words('queue info orders mails'))).stdout.toString();
  expect(text).toMatch(/^orders\/mails: 0 workers, lag 0 records\n/);
  expect(text).toMatch(/^mails +latest +3 +1s,1m +10s +50\/s +order, 2 at a time +failed$/m);
  expect(text).toMatch(/^PARTITION +WAITING +RUNNING +POSTPONED +DEAD$/m);
  await logdriveOk(words('queue rm orders mails'));
  const { code, stderr } = await logdrive(words('queue info orders mails'));
  expect([code, stderr]).toEqual([7, expect.stringContaining('QUEUE_NOT_FOUND')]);
});

test.each([
  ['queue create', /missing argument/],
  ['queue create orders a --from 7', /--from must be earliest or latest/],
  ['queue create orders a --order log', /--order can only be key, not 'log'; none removes it/],
  ['queue create orders a --backoff 1s,soon', /--backoff must be a duration/],
  ['queue create orders a --dead-letters b --without-dead-letters', /cannot be combined/],
  ['queue work orders a', /the program to run is missing/],
  ['webhook orders a https://hooks.example', /a webhook needs a secret/],
])('%s is refused', async (command, message) => {
  const { code, stderr } = await logdrive(words(command));
  expect([code, stderr]).toEqual([2, expect.stringMatching(message)]);
});

test('the exit code of a program decides about the job, and dead letters can be sent back', async () => {
  await withQueue('exits', '--backoff 10ms', ['exit 0', 'exit 75', 'exit 1', 'kill -KILL $$']);
  const script = `
    read action
    echo "$action, $LOGDRIVE_JOB_DELIVERIES \${LOGDRIVE_JOB_ID##*-}"
    if test "$LOGDRIVE_JOB_DELIVERIES" = 1; then eval "$action"; fi`;
  const worker = start(words('queue work exits work -c 2', '--', 'sh', '-c', script));
  await done('exits');
  const deadLetter = { value: 'exit 1', reason: 'exit code 1', deliveries: 1 };
  expect(await deadLettersOf('exits')).toEqual([deadLetter]);
  expect(await resultOf('queue redrive exits work')).toEqual({ topic: 'exits', queue: 'work', records: 1 });
  await eventually(async () => (await deadLettersOf('exits')).length === 2, { what: 'the same dead letter' });
  worker.process.kill('SIGINT');
  const { code, stdout, stderr } = await worker.finished();
  expect([code, stderr]).toEqual([130, expect.stringMatching(/^logdrive: job \d+-0-2 is rejected: exit code 1$/m)]);
  const retried = ['exit 75, 1 1', 'exit 75, 2 1', 'kill -KILL $$, 1 3', 'kill -KILL $$, 2 3'];
  const lines = ['exit 0, 1 0', ...retried, 'exit 1, 1 2', 'exit 1, 1 2'];
  expect(stdout.toString().trim().split('\n').sort()).toEqual(lines.sort());
});

test('a signal lets programs end that run, and a second one stops them', async () => {
  await withQueue('signals', '--hold 5m', ['a', 'b', 'c']);
  const file = join(folder, 'finish');
  const script = `cat; while ! test -e ${file}; do sleep 0.05; done; echo done`;
  const first = start(words('queue work signals work', '--', 'sh', '-c', script));
  await eventually(() => first.stdout.toString() === 'a', { what: 'the first program' });
  first.process.kill('SIGTERM');
  writeFileSync(file, '');
  expect(await first.finished()).toMatchObject({ code: 130, stdout: Buffer.from('adone\n') });

  rmSync(file);
  const second = start(words('queue work signals work --json', '--', 'sh', '-c', script));
  await eventually(() => second.stdout.toString().includes('"value":"b"'), { what: 'the second program' });
  // The signals of the first half second count as one.
  const signals = setInterval(() => second.process.kill('SIGTERM'), 100);
  const { code, stdout } = await second.finished().finally(() => clearInterval(signals));
  expect([code, stdout.toString()]).toEqual([130, expect.not.stringContaining('done')]);
});

test('after a timeout, a job is retried only when its program has ended', async () => {
  await withQueue('slow', '--hold 1h --backoff 1ms', ['a']);
  const file = join(folder, 'stop');
  const stop = `echo stopping; while ! test -e ${file}; do sleep 0.05; done; exit`;
  const script = `trap '${stop}' TERM; echo started; while true; do sleep 0.05; done`;
  const worker = start(words('queue work slow work --job-timeout 1s', '--', 'sh', '-c', script));
  await eventually(() => worker.stdout.toString().endsWith('stopping\n'), { what: 'the timeout' });
  expect(await resultOf('queue info slow work')).toMatchObject({ partitions: [{ held: 1 }] });
  expect(worker.stdout.toString()).toBe('started\nstopping\n');
  writeFileSync(file, '');
  await eventually(() => worker.stdout.toString().includes('stopping\nstarted'), { what: 'the retry' });
  worker.process.kill('SIGINT');
  await worker.finished();
});

test('a program that cannot be started ends the command, and loses no job', async () => {
  await withQueue('missing', '', ['a']);
  for (const [program, reason] of [
    ['/does/not/exist', 'cannot run /does/not/exist'],
    [`${process.execPath}/below`, 'there is no such program'],
    ['', 'the program after -- is empty'],
  ] as const) {
    const { code, stderr } = await runProgram(words('queue work missing work', '--', program));
    expect([code, stderr]).toEqual([2, expect.stringContaining(reason)]);
  }
  const worker = start(words('queue work missing work', '--', 'sh', '-c', 'cat; echo $LOGDRIVE_JOB_DELIVERIES'));
  await done('missing');
  worker.process.kill('SIGTERM');
  expect((await worker.finished()).stdout.toString()).toBe('a1\n');
});

test('webhook sends jobs over TLS, and the last status is the reason of a dead letter', async () => {
  await withQueue('hooks', '--backoff 10ms --max-deliveries 2', ['{"id":1}', '{"id":2}']);
  const signatures: string[] = [];
  const receiver = createServer({ cert: TEST_CERTIFICATE, key: TEST_KEY }, async (request, response) => {
    let body = '';
    for await (const chunk of request.setEncoding('utf8')) body += chunk;
    signatures.push(`${body} ${String(request.headers['webhook-signature']).split(' ').length}`);
    response.writeHead(body === '{"id":1}' ? 204 : 507).end();
  });
  await new Promise<void>((resolve) => receiver.listen(0, '127.0.0.1', resolve));
  const certificate = join(folder, 'certificate.pem');
  writeFileSync(certificate, TEST_CERTIFICATE);
  const secrets = join(folder, 'secrets');
  writeFileSync(secrets, [1, 2].map((fill) => `whsec_${Buffer.alloc(32, fill).toString('base64')}\n`).join(''));
  const { port } = receiver.address() as AddressInfo;
  const command = `webhook hooks work https://localhost:${port}/ --allow localhost --secrets-file ${secrets}`;
  const worker = start(words(command), { env: { NODE_EXTRA_CA_CERTS: certificate } });
  await done('hooks');
  worker.process.kill('SIGTERM');
  const { code, stderr } = await worker.finished();
  const reason = `localhost:${port} answered with status 507`;
  expect([code, stderr]).toEqual([130, expect.stringContaining(reason)]);
  expect(signatures.sort()).toEqual(['{"id":1} 2', '{"id":2} 2', '{"id":2} 2']);
  expect(await deadLettersOf('hooks')).toEqual([{ value: '{"id":2}', reason, deliveries: 2 }]);
  expect(stderr).not.toContain(readFileSync(secrets, 'utf8').split('\n')[0]);
  receiver.close();
});

test('webhook --stop-on-gone sends nothing after status 410', async () => {
  await withQueue('gone', '', ['1', '2']);
  let requests = 0;
  const receiver = createHttpServer((_, response) => {
    requests++;
    response.writeHead(410).end();
  });
  await new Promise<void>((resolve) => receiver.listen(0, '127.0.0.1', resolve));
  const url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/`;
  const env = { LOGDRIVE_WEBHOOK_SECRETS: `whsec_${Buffer.alloc(32).toString('base64')}` };
  start(words(`webhook gone work ${url} --allow 127.0.0.1 -c 1 --stop-on-gone`), { env });
  await done('gone');
  expect([requests, (await deadLettersOf('gone')).length]).toEqual([1, 2]);
  receiver.close();
});
