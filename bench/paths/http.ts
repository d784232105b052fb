/** Requests over HTTP: JSON pages, JSON and NDJSON appends of many records, and Durable Streams. */
import assert from 'node:assert/strict';
import { listsOf, nearSite, type Path, type PathContext, recordCount, type Site, timed } from './path.ts';

const TOPIC = 'orders';
const RECORDS = `/v1/topics/${TOPIC}/records`;
const RECORDS_PER_REQUEST = 1_000;
const EVENTS_PER_REQUEST = 100;
const JSON_TYPE = 'application/json';

type Events = PathContext['events'];

async function send({ address }: Site, method: string, path: string, body: string, type = JSON_TYPE): Promise<void> {
  const response = await fetch(`http://${address}${path}`, { method, body, headers: { 'content-type': type } });
  const answer = await response.text();
  assert.ok(response.ok, `${method} ${path} was answered ${response.status}: ${answer}`);
}

function appends(name: string, type: string, bodyOf: (records: Events) => string): Path {
  return {
    name,
    item: 'record',
    async prepare(context) {
      const { events } = context;
      const site = await nearSite(context);
      await site.cluster.createTopic(TOPIC);
      const bodies = listsOf(events, RECORDS_PER_REQUEST).map(bodyOf);
      let stored = 0;
      return async () => {
        const cost = await timed(site, events.length, async () => {
          for (const body of bodies) await send(site, 'POST', RECORDS, body, type);
        });
        stored += events.length;
        await site.cluster.checkTail(TOPIC, stored);
        return cost;
      };
    },
  };
}

const pages: Path = {
  name: 'http-pages',
  item: 'record',
  async prepare(context) {
    const { events } = context;
    const site = await nearSite(context);
    await site.cluster.createTopic(TOPIC);
    for (const records of listsOf(events, RECORDS_PER_REQUEST)) {
      await send(site, 'POST', RECORDS, JSON.stringify({ records }));
    }
    return async () => {
      const bodies: Buffer[] = [];
      const cost = await timed(site, events.length, async () => {
        for (let offset = 0; offset < events.length; offset += RECORDS_PER_REQUEST) {
          const response = await fetch(
            `http://${site.address}${RECORDS}?offset=${offset}&limit=${RECORDS_PER_REQUEST}`,
          );
          bodies.push(Buffer.from(await response.arrayBuffer()));
        }
      });
      const records = bodies.flatMap((body) => (JSON.parse(body.toString()) as { readonly records: Events }).records);
      assert.deepEqual(
        records.map(({ key, value }) => ({ key, value })),
        events,
      );
      return cost;
    };
  },
};

const durableAppends: Path = {
  name: 'durable-append',
  item: 'event',
  async prepare(context) {
    const { events } = context;
    const site = await nearSite(context);
    const stream = '/v1/stream/chat';
    await send(site, 'PUT', stream, '');
    const bodies = listsOf(events, EVENTS_PER_REQUEST).map((list) => `[${list.map(({ value }) => value).join()}]`);
    return async () => {
      const before = await recordCount(site, 'streams');
      const cost = await timed(site, events.length, async () => {
        for (const body of bodies) await send(site, 'POST', stream, body);
      });
      assert.equal(await recordCount(site, 'streams'), before + events.length);
      return cost;
    };
  },
};

const durableReads: Path = {
  name: 'durable-read',
  item: 'read',
  async prepare(context) {
    const site = await nearSite(context);
    const stream = '/v1/stream/chat';
    const body = `[${context.events[0]!.value}]`;
    await send(site, 'PUT', stream, body);
    const reads = context.scaled(2_000);
    return () =>
      timed(site, reads, async () => {
        for (let count = 0; count < reads; count++) {
          assert.equal(await (await fetch(`http://${site.address}${stream}`)).text(), body);
        }
      });
  },
};

export const HTTP_PATHS: readonly Path[] = [
  pages,
  appends('http-append', JSON_TYPE, (records) => JSON.stringify({ records })),
  appends('http-ndjson', 'application/x-ndjson', (records) => records.map((one) => JSON.stringify(one)).join('\n')),
  durableAppends,
  durableReads,
];
