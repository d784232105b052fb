import { expect, test } from 'vitest';
import { Sender, type SenderContext, type Source } from '../../src/broker/appends/delivery.ts';
import { type LogLine, SimTime, simEnv } from './support/sim-env.ts';

test('a broken invariant in the source stalls its sender and is logged', async () => {
  const [time, lines, broken] = [new SimTime(), [] as LogLine[], new Error('a stored batch is missing')];
  const catalog = { isDeleted: () => false, topicOfGroup: () => undefined };
  const context = { env: simEnv(time, 1, lines), log: {}, catalog: () => catalog, isEnded: () => false };
  const source: Partial<Source<never>> = {
    state: () => undefined,
    next: () => Promise.reject(broken),
    onStall: () => undefined,
  };
  const sender = new Sender(context as unknown as SenderContext, 7, source as Source<never>);
  sender.send();
  await time.advance(10);
  expect(sender.stall).toMatchObject({ error: { code: 'INTERNAL' }, isInDoubt: false });
  expect(lines).toMatchObject([{ level: 'error', fields: { group: 7, err: broken } }]);
});
