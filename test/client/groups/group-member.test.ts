/** A consumer as its group sees it, with answers that a test chooses. */

import { expect, test } from 'vitest';
import { GroupMember } from '../../../src/client/consumer/group-member.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { eventually } from '../../support/eventually.ts';
import { World } from '../support/world.ts';

test('a consumer sets again when its group expires, once the group may have expired', async () => {
  const events: string[] = [];
  const answers = [{ seen: 1 }, {}, new LogError('CONSUMER_FENCED'), { seen: 2 }, {}];
  const { platform } = new World();
  const run = async (name: string): Promise<object> => {
    const answer = answers.shift();
    if (answer === undefined) return await new Promise(() => undefined);
    events.push(name);
    if (answer instanceof LogError) throw answer;
    return { partitions: [], ...answer };
  };
  const settings = { backoff: { minDelayMs: 1, maxDelayMs: 1, factor: 1 } };
  const host = { platform, settings, requests: { run }, pool: {}, members: new Set() } as unknown as Parameters<
    typeof GroupMember.join
  >[0];
  const times = { sessionMs: 10_000, revokeMs: 10_000 };
  const seat = {
    topic: 'orders',
    expiresAfterMs: 60_000,
    isDraining: () => false,
    failures: () => [],
    progress: { report: () => [], onRelayed: () => undefined },
    awaitsSave: () => false,
    onGroupSaved: () => undefined,
    onAwaited: () => undefined,
    onAssignment: () => undefined,
    onSessionLost: () => void events.push('lost'),
    onFailure: (error: LogError) => void events.push(error.code),
  };
  const member = GroupMember.join(host, { group: 'g', instance: undefined, ...times }, seat);
  await eventually(() => answers.length === 0, { what: 'the last response' });
  expect(events).toEqual(['syncConsumer', 'setGroup', 'syncConsumer', 'lost', 'syncConsumer', 'setGroup']);
  member.end(seat);
});
