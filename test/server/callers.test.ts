/** What a node notes of its callers: a line in the log for each operation that changes something, and a metric. */
import { afterEach, expect, test } from 'vitest';
import { connect } from '../../src/client/index.ts';
import { configOf } from '../../src/config/config.ts';
import { startServer } from '../../src/server/index.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { MemoryLogger } from './support/world.ts';

afterEach(closeAll);

test('an operation that changes something is logged with its caller and its result, and every one is counted', async () => {
  const logger = new MemoryLogger();
  const config = configOf({ listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory', bootstrap: true });
  const node = await startServer(config, { logger });
  closeLater(() => node.stop());
  await node.ready();
  const call = (method: string, path: string, body: unknown): Promise<Response> =>
    fetch(`${node.httpUrl}/v1/topics${path}`, { method, body: JSON.stringify(body) });
  const client = await connect(node.clientUrl!);
  closeLater(() => client.close());
  await client.admin.createTopic({ name: 'orders', partitions: 2 });
  await client.admin.describeTopic('orders');
  await call('POST', '/none/retention', { maxAgeMs: 5 });
  await call('POST', '/orders/trim', { before: 'x'.repeat(5_000) });

  const [done, refused] = ['an operation was carried out', 'an operation was refused and changed nothing'];
  const caller = { caller: 'anonymous', address: expect.stringMatching(/^127\.0\.0\.1:\d+$/) };
  const lines = logger.lines.filter(({ fields }) => fields.operation !== undefined);
  expect(lines.map(({ level, message, fields }) => [level, message, fields])).toEqual([
    [
      'info',
      done,
      { operation: 'createTopic', fields: { name: 'orders', partitions: 2 }, ...caller, protocol: 'websocket' },
    ],
    [
      'info',
      refused,
      {
        operation: 'setRetention',
        fields: { topic: 'none', maxAgeMs: 5 },
        code: 'TOPIC_NOT_FOUND',
        reason: 'There is no topic "none".',
        ...caller,
        protocol: 'http',
      },
    ],
    [
      'info',
      refused,
      {
        operation: 'trim',
        code: 'INVALID',
        reason: expect.stringMatching(/^before must be .{1,60}$/),
        ...caller,
        protocol: 'http',
      },
    ],
  ]);
  const counted = [...(await node.metrics()).matchAll(/^logdrive_operations_total\{(.*)\} (\d+)$/gm)];
  expect(counted.map(([, labels, count]) => `${labels} ${count}`).sort()).toEqual([
    'operation="createTopic",protocol="websocket",result="done" 1',
    'operation="describeTopic",protocol="websocket",result="done" 1',
    'operation="setRetention",protocol="http",result="refused" 1',
    'operation="trim",protocol="http",result="refused" 1',
  ]);
});
