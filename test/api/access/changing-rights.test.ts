/**
 * Users come, go, and gain and lose rights while they call nodes that learn of it at different times. An operation is
 * allowed exactly when the catalog that the node has applied allows it.
 */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import type { BrokerApi } from '../../../src/api/index.ts';
import { isCovered, LogError, type Rights } from '../../../src/protocol/index.ts';
import { started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import { batchOf, type SimCluster } from '../../broker/support/sim-cluster.ts';
import { seededRandom } from '../../broker/support/sim-env.ts';
import { amount, firstSeed } from '../../support/amount.ts';

afterEach(crashAll);

const STEPS = 120;
const TOPICS = ['orders', 'prices'] as const;
const PATTERNS = [[], ['orders'], ['prices'], ['p*'], ['*']] as const;
const REFUSALS = ['UNAUTHENTICATED', 'FORBIDDEN', 'TOPIC_NOT_FOUND'];

/** A user, with the connections that it opened while its token was valid. */
interface Guest {
  readonly token: string;
  readonly callers: Map<string, BrokerApi>;
}

async function addGuest(cluster: SimCluster, user: string): Promise<Guest> {
  await cluster.wait(cluster.broker('n1').run('setUser', { user, read: ['*'], append: ['*'] }));
  const { token } = await cluster.wait(cluster.broker('n1').run('createToken', { user }));
  return { token, callers: new Map() };
}

/** Its rights in the catalog of one node; undefined: that node does not know the token. */
async function rightsOn(api: BrokerApi, { token }: Guest): Promise<Rights | undefined> {
  const { users } = await api.run('listUsers', {});
  return users.find(({ tokens }) => tokens.some(({ id }) => token.startsWith(`ld_${id}_`)));
}

async function callOnce(cluster: SimCluster, guest: Guest, random: () => number): Promise<boolean> {
  const node = THREE[Math.floor(random() * 3)]!;
  const api = cluster.broker(node);
  const topic = TOPICS[Math.floor(random() * 2)]!;
  const right = random() < 0.5 ? 'append' : 'read';
  const mayCall = async (): Promise<boolean> => {
    const rights = await rightsOn(api, guest);
    return rights !== undefined && isCovered(rights[right], topic);
  };
  let isAllowed = false;
  const call = async (): Promise<unknown> => {
    // This may wait for the node's catalog. Afterward, time stands still until the call has begun.
    isAllowed = await mayCall();
    const credential = { address: 'c:1', protocol: 'http', token: guest.token, isForwarded: false } as const;
    const caller = guest.callers.get(node) ?? (await api.login(credential));
    guest.callers.set(node, caller);
    const where = { topic: { name: topic }, partition: 0 };
    if (right === 'append') {
      return await caller.append({ ...where, batch: batchOf(['v']), producer: undefined, redirect: false });
    }
    return await caller.read({ ...where, start: { kind: 'earliest' }, bytesMax: 1, waitMs: 0, level: 'any' });
  };
  const code = await cluster.wait(call()).then(
    () => 'done',
    (error: unknown) => (LogError.is(error) ? error.code : String(error)),
  );
  const what = `${right} of ${topic} on ${node}`;
  if (isAllowed) expect(REFUSALS, what).not.toContain(code);
  // Before a node refuses a call, it gets what its catalog lacks.
  else if (code === 'done') expect(await cluster.wait(mayCall()), what).toBe(true);
  // A node that is cut off cannot tell whether a user or a topic is missing or new.
  else expect([...REFUSALS, 'NO_LEADER'], what).toContain(code);
  return isAllowed;
}

const seeds = Array.from({ length: amount(3, 150) }, (_, at) => firstSeed() + at);

test.each(seeds)('a node allows what its catalog allows, and nothing else: seed %i', async (seed) => {
  const random = seededRandom(seed);
  const cluster = await started(THREE);
  for (const topic of TOPICS) await cluster.createTopic(topic, { replicas: 3 });
  let guest = await addGuest(cluster, 'guest');
  const counts = { allowed: 0, refused: 0 };
  for (let step = 0; step < STEPS; step++) {
    const draw = random();
    const pick = (): readonly string[] => PATTERNS[Math.floor(random() * PATTERNS.length)]!;
    if (draw < 0.15) {
      await cluster.wait(cluster.broker('n1').run('setUser', { user: 'guest', append: pick(), read: pick() }));
    } else if (draw < 0.2) {
      const former = guest;
      await cluster.wait(cluster.broker('n1').run('deleteUser', { user: 'guest' }));
      await callOnce(cluster, former, random);
      guest = await addGuest(cluster, 'guest');
    } else if (draw < 0.25) {
      // n3 learns nothing new for a while.
      for (const link of ['n1>n3', 'n2>n3']) cluster.cut.add(link);
    } else if (draw < 0.35) cluster.cut.clear();
    else counts[(await callOnce(cluster, guest, random)) ? 'allowed' : 'refused'] += 1;
  }
  expect(Math.min(counts.allowed, counts.refused)).toBeGreaterThan(5);
});
