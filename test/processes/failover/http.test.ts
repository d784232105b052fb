/** Plain HTTP clients that keep their connections alive, behind a TCP balancer. */
import { once } from 'node:events';
import { Agent, request } from 'node:http';
import { text } from 'node:stream/consumers';
import { test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { Scene, timed } from './support/scene.ts';

const USES = [
  { name: 'append', path: 'records', body: { records: [{ value: 'a' }] } },
  { name: 'read', path: 'records?offset=0' },
  { name: 'long poll', path: 'records?offset=0&waitMs=30000' },
  { name: 'events', path: 'records?offset=0', accept: 'text/event-stream' },
  { name: 'take', path: 'queues/jobs/take', body: { worker: 'w', waitMs: 30_000 } },
];

test.for(['n1', 'n2'])(
  'every kind of request leaves n1 when it is cut off, and %s was the leader',
  async (leader, context) => {
    const scene = await Scene.start(context);
    const client = await scene.bystander();
    await scene.addTopic(client, 'orders', leader);
    await client.admin.ensureQueue({ topic: 'orders', name: 'jobs' });
    const url = `http://${await scene.balancer()}/v1/topics/orders`;
    const connecting = USES.map(async ({ name, path, body, accept = 'application/json' }) => {
      const agent = new Agent({ keepAlive: true, maxSockets: 1 });
      context.onTestFinished(() => agent.destroy());
      await text((await once(request(url, { agent }).end(), 'response'))[0]);
      const options = { agent, method: body ? 'POST' : 'GET', headers: { accept, 'content-type': 'application/json' } };
      async function succeeds(): Promise<boolean> {
        const [response] = await once(request(`${url}/${path}`, options).end(JSON.stringify(body)), 'response');
        for await (const chunk of response) if (/"offset":\d/.test(String(chunk))) return true;
        return false;
      }
      return () => timed(name, eventually(succeeds, { what: name, pollMs: 200 }));
    });
    const uses = [...(await Promise.all(connecting)), () => client.topic('orders', utf8).append({ value: 'b' })];
    await scene.whileFirst('is cut off', () => Promise.all(uses.map((use) => use())));
  },
);
