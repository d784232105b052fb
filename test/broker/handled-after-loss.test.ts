/** The wait for a group after its topic has accepted the loss of a record. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { formatReadToken } from '../../src/protocol/index.ts';
import { acceptEnd } from '../../storage/index.ts';
import { started } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import { fileBytes, putFile, segmentsOf } from './support/files.ts';
import { append } from './support/records.ts';

afterEach(crashAll);

/** Topic `t` has lost its second record, and a new record has the same offset. */
async function afterLoss() {
  const cluster = await started(['n1']);
  await cluster.createTopic('t', { replicas: 1 });
  async function write(value: string) {
    const { topicId, baseOffset, term } = await append(cluster, 'n1', value);
    return { topicId, partition: 0, offset: baseOffset!, term };
  }
  const [kept, lost] = [await write('early'), await write('paid')];
  await cluster.stop('n1');
  const path = (await segmentsOf(cluster, 'n1', '/data/logs/0000000001')).at(-1)!;
  const bytes = Buffer.from(await fileBytes(cluster, 'n1', path));
  await putFile(cluster, 'n1', path, bytes.fill(0, bytes.indexOf('paid')));
  await acceptEnd(cluster.node('n1').disk, '/data', 1);
  await cluster.start('n1');
  await cluster.time.advance(4_000);
  return { cluster, kept, lost, fresh: await write('new') };
}

test('the token of a lost record is refused, and a position from before the loss passes no new record', async () => {
  const { cluster, kept, lost, fresh } = await afterLoss();
  const api = cluster.broker('n1');
  const save = (group: string, term: number) =>
    cluster.wait(
      api.run('savePositions', { group, positions: [{ topic: 't', partition: 0, next: fresh.offset + 1, term }] }),
    );
  const ask = (group: string, token: typeof kept) =>
    cluster.wait(api.run('awaitHandled', { group, token: formatReadToken(token) }).catch(({ code }) => code));
  await save('current', fresh.term);
  for (const token of [kept, fresh]) expect(await ask('current', token)).toEqual({ isHandled: true });
  expect(await ask('current', lost)).toBe('STALE_TOKEN');
  // A recovery reuses offsets, so it can leave such a position behind.
  await save('stale', lost.term);
  expect(await ask('stale', fresh)).toMatchObject({ isHandled: false });
});

test('a position in the lost records passes neither the tail of the topic nor a token', async () => {
  const { cluster, lost, fresh } = await afterLoss();
  const api = cluster.broker('n1');
  const save = (next: number, term: number) =>
    cluster.wait(api.run('savePositions', { group: 'g', positions: [{ topic: 't', partition: 0, next, term }] }));
  const targets = [{ topic: 't' }, { token: formatReadToken(fresh) }];
  const ask = (waitMs: number) =>
    Promise.all(targets.map((target) => api.run('awaitHandled', { group: 'g', ...target, waitMs })));
  const end = fresh.offset + 1;
  for (const [next, term] of [
    [end, lost.term],
    [100, lost.term],
    [100, 0],
  ] as const) {
    await save(next, term);
    const behind = { isHandled: false, behind: { partition: 0, next, end, isOwned: false } };
    expect(await cluster.wait(ask(0))).toEqual([behind, behind]);
  }

  let isAnswered = false;
  const waiting = ask(20_000).finally(() => {
    isAnswered = true;
  });
  await cluster.time.advance(2_000);
  expect(isAnswered).toBe(false);
  // A reset leaves a position without a term.
  await save(end, 0);
  await cluster.time.advance(1_000);
  expect(isAnswered).toBe(true);
  expect(await waiting).toEqual([{ isHandled: true }, { isHandled: true }]);
});
