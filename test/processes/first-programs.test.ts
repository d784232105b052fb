/** Runs the programs of README.md, docs/kafka.md and docs/frameworks.md in an empty folder, with the built package. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { json } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { outputOf, ReaderProject } from './support/reader-project.ts';

const FRAMEWORKS = 'docs/frameworks.md';

let broker: TestBroker;
let project: ReaderProject;

beforeEach(async () => {
  broker = await testBroker({ nodes: 3, listen: true });
  project = new ReaderProject((text) => text.replaceAll('127.0.0.1:4437', broker.url!));
});

afterEach(async () => {
  await project.remove();
  await broker.stop();
});

test("the README's consumer resumes at its saved position after a kill", async () => {
  project.save('README.md', 'log.mjs');
  const first = project.node(['log.mjs']);
  await first.prints('0 book');
  const { admin } = broker.client();
  const position = async () => (await admin.describeGroup('billing')).partitions[0]?.next;
  await expect.poll(position).toBe(1);
  first.child.kill('SIGKILL');

  const second = project.node(['log.mjs']);
  await second.prints('1 book');
  expect(second.lines()).toEqual(['1 book']);
});

test("the README's delayed, named job returns its result after a retry", async () => {
  project.save('README.md', 'queue.mjs');
  expect(await outputOf(project.node(['queue.mjs']))).toEqual(['mailed ann']);
});

test("the manual's KafkaJS test passes and exits", async () => {
  project.save('docs/kafka.md', 'orders.test.mjs');
  expect(await outputOf(project.node(['--test', '--test-reporter=tap']))).toContain('# pass 1');
});

test('the Fastify route and the Next.js route handler append the body of a request', async () => {
  for (const file of ['shop.mjs', 'app.mjs']) project.save(FRAMEWORKS, file);
  project.save(FRAMEWORKS, 'route.mjs', '## Next.js');
  const requests = `
    import { app } from './app.mjs';
    import { POST } from './route.mjs';
    console.log((await app.inject({ method: 'POST', url: '/orders', payload: { item: 'book' } })).json().id.split('-')[2]);
    process.kill(process.pid, 'SIGTERM');
    const response = await POST(new Request('http://localhost/orders', { method: 'POST', body: '{"item":"pen"}' }));
    console.log((await response.json()).id.split('-')[2]);
    await (await globalThis.logdrive).close();`;
  expect(await outputOf(project.node(['--input-type=module', '-e', requests]))).toEqual(['0', '1']);
  const { records } = await broker.client().topic('orders', json()).read({ level: 'linearizable' });
  expect(records.map(({ value }) => value)).toEqual([{ item: 'book' }, { item: 'pen' }]);
});

test('the Fastify worker stops before a plugin closes its pool', async () => {
  for (const file of ['shop.mjs', 'app.mjs']) project.save(FRAMEWORKS, file);
  project.save(FRAMEWORKS, 'jobs.mjs', 'Stop a worker in `preClose`');
  const main = `
    import { setTimeout as sleep } from 'node:timers/promises';
    import { app } from './app.mjs';
    import './jobs.mjs';
    import { orders } from './shop.mjs';
    app.decorate('db', {
      async insert() {
        process.kill(process.pid, 'SIGTERM');
        await sleep(200);
        console.log('inserted');
      },
    });
    app.register(async (plugin) => plugin.addHook('onClose', async () => console.log('pool closed')));
    await app.ready();
    await orders.enqueue({ value: { item: 'book' } });`;
  expect(await outputOf(project.node(['--input-type=module', '-e', main]))).toEqual(['inserted', 'pool closed']);
});
