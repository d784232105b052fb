/** Today's client and nodes with a node of the previous release. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import type { Verbs } from '../contract/verbs.ts';
import { APPEND_CASES } from '../contract/verbs-appends.ts';
import { READ_CASES } from '../contract/verbs-reads.ts';
import { sdkVerbs } from '../contract/verbs-sdk.ts';
import { TOPIC_CASES } from '../contract/verbs-topics.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, PREVIOUS } from '../support/released.ts';
import { STEADY_LEADERS, TestCluster } from './support/test-cluster.ts';
import { underLeader } from './support/under-leader.ts';

describe.runIf(hasReleased)("today's client with a node of the previous release", () => {
  let cluster: TestCluster;
  let verbs: Verbs;

  beforeAll(async () => {
    cluster = await TestCluster.create({ nodes: 1, released: { n1: PREVIOUS } });
    verbs = sdkVerbs('WebSocket', 'n1', await connect(cluster.servers, { discover: false }));
  });

  afterAll(async () => {
    await verbs?.close();
    await cluster?.[Symbol.asyncDispose]();
  });

  const cases = [...TOPIC_CASES, ...APPEND_CASES, ...READ_CASES].filter(({ skip }) => skip?.WebSocket === undefined);
  for (const [at, { title, run }] of cases.entries()) test(title, () => run(verbs, `topic-${at}`));
});

test.runIf(hasReleased)(
  'conditions and producer headers on a stream hold when the previous release leads it',
  async () => {
    await using cluster = await TestCluster.create({ isNear: true, released: { n3: PREVIOUS }, flags: STEADY_LEADERS });
    await using client = await connect(cluster.servers.split(','));
    await client.admin.ensureTopic({ name: 'chats', streams: true });
    await underLeader(client, 'chats', 'n3', async (attempt) => {
      const send = async (
        method: string,
        headers: Record<string, string>,
      ): Promise<{ status: number; text: string }> => {
        const url = `http://${cluster.node('n1').address}/v1/topics/chats/streams/chat-${attempt}`;
        const response = await fetch(url, { method, headers, ...(method === 'POST' && { body: 'a' }) });
        return { status: response.status, text: await response.text() };
      };
      const append = async (): Promise<{ version: number; duplicate: boolean }> =>
        JSON.parse(
          (await send('POST', { 'producer-id': `shop-${attempt}`, 'producer-epoch': '0', 'producer-seq': '0' })).text,
        );
      await eventually(async () => (await send('GET', {})).status === 200, { what: 'n1 to know the topic' });
      const { version } = await append();
      expect(await append()).toMatchObject({ version, duplicate: true });
      expect((await send('DELETE', { 'if-match': `"${version + 1}"` })).status).toBe(412);
      expect((await send('DELETE', { 'if-match': `"${version}"` })).status).toBe(204);
      await client.topic('chats', utf8).stream(`chat-${attempt}`).append('of another writer');
      expect([(await append()).duplicate, (await append()).duplicate]).toEqual([false, true]);
    });
  },
);
