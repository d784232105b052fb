/** Reads that return little, or whose records are scattered over the log. */
import assert from 'node:assert/strict';
import { type ReadLevel, utf8 } from '../../src/client/index.ts';
import { displaceCache, listsOf, nearSite, type Path, type PathContext, range, type Site, timed } from './path.ts';

const TOPIC = 'orders';
const APPENDS_IN_FLIGHT = 200;
const MINUTE_MS = 60_000;

function smallRead(level: ReadLevel): Path {
  return {
    name: `read-${level}`,
    item: 'read',
    async prepare(context) {
      const site = await nearSite(context, 3);
      await site.cluster.createTopic(TOPIC);
      const topic = site.client.topic(TOPIC, utf8);
      await topic.append(context.events[0]!);
      const reads = context.scaled(5_000);
      return () =>
        timed(site, reads, async () => {
          for (let count = 0; count < reads; count++) {
            assert.equal((await topic.read({ from: 'earliest', level })).level, level);
          }
        });
    },
  };
}

/** Appends each event on its own, as commands do. @returns the names of the streams. */
async function appendScattered(context: PathContext, site: Site, streams: number, events: number): Promise<string[]> {
  await site.cluster.createTopic(TOPIC, 1, { streams: true });
  const topic = site.client.topic(TOPIC, utf8);
  const names = range(streams).map((at) => `cart-${at}`);
  const etags = new Map<string, string>();
  const { value } = context.events[0]!;
  const appendTo = async (name: string): Promise<void> => {
    const { etag } = await topic.stream(name).append(value, { ifVersion: etags.get(name) ?? 'new' });
    etags.set(name, etag!);
  };
  for (let round = 0; round < events; round++) {
    for (const some of listsOf(names, APPENDS_IN_FLIGHT)) await Promise.all(some.map(appendTo));
  }
  await displaceCache(site);
  return names;
}

function folds(name: string, readers: number): Path {
  return {
    name,
    item: 'event',
    async prepare(context) {
      const site = await nearSite(context);
      const events = 50;
      const names = await appendScattered(context, site, context.scaled(200), events);
      const topic = site.client.topic(TOPIC, utf8);
      const foldAll = async (own: readonly string[]): Promise<void> => {
        for (const each of own) assert.equal((await topic.stream(each).fold((count) => count + 1, 0)).state, events);
      };
      const shares = listsOf(names, Math.ceil(names.length / readers));
      return () => timed(site, names.length * events, () => Promise.all(shares.map(foldAll)));
    },
  };
}

const listStreams: Path = {
  name: 'list-streams',
  item: 'stream',
  async prepare(context) {
    const site = await nearSite(context);
    const { length } = await appendScattered(context, site, context.scaled(10_000), 1);
    return () =>
      timed(site, length, async () => {
        assert.equal((await Array.fromAsync(site.client.admin.listStreams(TOPIC))).length, length);
      });
  },
};

/** Lists the only delayed record of each small topic, while another topic has one in each of many minutes. */
const listDelayed: Path = {
  name: 'list-delayed',
  item: 'topic',
  async prepare(context) {
    const site = await nearSite(context);
    const { client } = site;
    const names = range(context.scaled(20)).map((at) => `small-${at}`);
    for (const name of [TOPIC, ...names]) await site.cluster.createTopic(name);
    const delay = (topic: string, minute: number): Promise<unknown> =>
      client.topic(topic, utf8).appendLater(context.events[0]!, { afterMs: (60 + minute) * MINUTE_MS });
    for (const minutes of listsOf(range(context.scaled(1_500)), APPENDS_IN_FLIGHT)) {
      await Promise.all(minutes.map((minute) => delay(TOPIC, minute)));
    }
    await Promise.all(names.map(delay));
    await displaceCache(site);
    return () =>
      timed(site, names.length, async () => {
        for (const name of names) assert.equal((await Array.fromAsync(client.admin.listLater(name))).length, 1);
      });
  },
};

export const READ_PATHS: readonly Path[] = [
  smallRead('linearizable'),
  smallRead('any'),
  folds('fold-alone', 1),
  folds('fold-together', 4),
  listStreams,
  listDelayed,
];
