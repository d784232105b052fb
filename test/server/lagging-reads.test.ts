/** Reads through a follower that lacks acknowledged records, on every interface, with and without a leader. */
// @module-tag slow
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { Fetch } from '../../src/broker/reads/fetch.ts';
import { ReplicaReads } from '../../src/broker/reads/replica-reads.ts';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { ReadLevels } from '../../src/node/read-levels.ts';
import { logdriveOk } from '../support/command.ts';
import { addressOf, SharedCluster, sleep } from './kafka/shared-port/cluster.ts';
import { fetchFrom, searchRequest } from './kafka/support/requests.ts';

afterEach(() => void vi.restoreAllMocks());

const ALL = ['a', 'b', 'c', 'd'];
const ANY = { level: 'any' } as const;
const RECORDS = '/v1/topics/events/records';

/** The topic `events` has the records `a` and `b` of the stream `room`. n1 leads it, and the readers use n3. */
class Scene {
  readonly cluster: SharedCluster;
  /** The deliveries on the bulk connections to n3, while they are held back. */
  #held: (() => void)[] | undefined;

  static async start(): Promise<Scene> {
    const scene = new Scene(await SharedCluster.start(3));
    const { admin } = scene.cluster.client;
    await admin.createTopic({ name: 'events', streams: true });
    await admin.transferLeader('events', 0, 'n1');
    await scene.append('a', 'b');
    await sleep(500);
    return scene;
  }

  constructor(cluster: SharedCluster) {
    this.cluster = cluster;
    const { network } = cluster;
    const carry = network.carry.bind(network);
    network.carry = (from, to, lane, ...rest) => {
      const deliver = (): void => carry(from, to, lane, ...rest);
      if (this.#held !== undefined && from === 'n1' && to === 'n3' && lane === 'bulk') this.#held.push(deliver);
      else deliver();
    };
  }

  /** n3 gets heartbeats and small responses from n1, but no entries. */
  holdEntries(): void {
    this.#held = [];
  }

  releaseEntries(): void {
    const held = this.#held!;
    this.#held = undefined;
    for (const deliver of held) deliver();
  }

  async append(...values: string[]): Promise<void> {
    for (const value of values) await this.cluster.client.topic('events', utf8).stream('room').append(value);
  }

  async client(): Promise<Client> {
    const client = await connect(addressOf('n3'), { discover: false, reconnect: false });
    onTestFinished(() => client.close());
    return client;
  }

  async clientsOfAllNodes(): Promise<Client[]> {
    const clients = await Promise.all(Array.from({ length: 45 }, () => connect(this.cluster.ids.map(addressOf))));
    onTestFinished(async () => void (await Promise.all(clients.map((client) => client.close()))));
    return clients;
  }

  request(path: string, init: RequestInit = {}): Promise<Response> {
    return fetch(`http://${addressOf('n3')}${path}`, init);
  }

  async page(path: string): Promise<{ values: string[]; nextOffset: number; tail: number; node: string }> {
    const response = await this.request(path);
    expect(response.status).toBe(200);
    const { records, ...facts } = await response.json();
    return { ...facts, values: records.map(({ value }: { value: string }) => value) };
  }

  async expectNoLeader(path: string): Promise<void> {
    const response = await this.request(path);
    expect([response.status, (await response.json()).code]).toEqual([503, 'NO_LEADER']);
  }

  /** Opens an event stream. @returns a function that waits for the value of its first record. */
  async events(path: string, headers: Record<string, string> = {}): Promise<() => Promise<string>> {
    const response = await this.request(path, { headers: { accept: 'text/event-stream', ...headers } });
    expect(response.status).toBe(200);
    return async () => {
      let text = '';
      for await (const chunk of response.body!) {
        text += Buffer.from(chunk).toString();
        const value = /"value":"(\w+)"/.exec(text)?.[1];
        if (value !== undefined) return value;
      }
      return text;
    };
  }

  async consume(...flags: string[]): Promise<string[]> {
    const words = ['consume', 'events', '--server', addressOf('n3'), ...flags];
    return (await logdriveOk(words)).stdout.toString().split('\n').slice(0, -1);
  }
}

async function valuesOf(records: AsyncIterable<{ readonly value: string }>, count = Infinity): Promise<string[]> {
  const values: string[] = [];
  const read = async (): Promise<void> => {
    for await (const { value } of records) if (values.push(value) === count) break;
  };
  // Virtual time would run forever for a reader that stalls.
  await Promise.race([read(), sleep(300_000)]);
  return values;
}

async function timed(work: () => Promise<unknown>): Promise<number> {
  const startMs = Date.now();
  await work();
  return Date.now() - startMs;
}

/** Each of these leaves n3 without the records `c` and `d`. */
const LAGS = {
  async 'after a restart'(scene: Scene) {
    await scene.cluster.kill('n3');
    await scene.append('c', 'd');
    scene.holdEntries();
    await scene.cluster.startNode('n3');
  },
  async 'behind a slow link'(scene: Scene) {
    scene.holdEntries();
    await scene.append('c', 'd');
    await sleep(4_000);
  },
};

async function lagging(lag: (scene: Scene) => Promise<void>): Promise<Scene> {
  const scene = await Scene.start();
  await lag(scene);
  return scene;
}

describe.each(Object.entries(LAGS))('a follower that lags %s', (_, lag) => {
  test('reports the end of the log to the client and the command line', async () => {
    const scene = await lagging(lag);
    const topic = (await scene.client()).topic('events', utf8);
    for (const level of [{}, ANY]) {
      expect(await topic.read({ from: 'latest', ...level })).toMatchObject({ records: [], nextOffset: 4 });
      expect(await topic.read({ from: { last: 1 }, ...level })).toMatchObject({ records: [{ value: 'd' }] });
    }
    expect(await topic.read()).toMatchObject({ level: 'linearizable', nextOffset: 4, tail: 4 });
    expect(await topic.read(ANY)).toMatchObject({ node: 'n3', nextOffset: 2, appliedOffset: 2, tail: 4 });
    expect([(await topic.tail()).offset, (await topic.tail(0, { level: 'any' })).offset]).toEqual([4, 4]);
    expect(await valuesOf(topic.subscribe({ from: { last: 1 }, to: 'tail' }))).toEqual(['d']);
    expect(await scene.consume('-o', '-1', '--count', '1')).toEqual(['d']);

    const whole = topic.subscribe();
    const reading = valuesOf(whole);
    const ends = Promise.all([
      whole.caughtUp().then(() => whole.position.get(0)),
      valuesOf(topic.subscribe({ to: 'tail' })),
      valuesOf(topic.subscribe({ to: { timestamp: Date.now() } })),
      scene.consume('-e'),
    ]);
    await sleep(1_000);
    // These readers have reached the replica's tail, and leave its link to the entries.
    const forwarded = vi.spyOn(Fetch.prototype, 'onForwarded');
    await sleep(5_000);
    expect(forwarded).not.toHaveBeenCalled();
    scene.releaseEntries();
    expect(await ends).toEqual([4, ALL, ALL, ALL]);
    await whole.close();
    expect(await reading).toEqual(ALL);
  });

  test('starts subscriptions and new groups at the end of the log', async () => {
    const scene = await lagging(lag);
    const topic = (await scene.client()).topic('events', utf8);
    const [plain, group] = [topic.subscribe({ from: 'latest' }), topic.subscribe({ from: 'latest', group: 'new' })];
    await Promise.all([plain.started(), group.started()]);
    await group.save();
    expect((await scene.cluster.client.admin.describeGroup('new')).partitions).toMatchObject([{ next: 4 }]);
    const followed = [
      await scene.events(`${RECORDS}?offset=latest`),
      await scene.events(`${RECORDS}?offset=4`),
      await scene.events('/v1/topics/events/streams/room?from=latest'),
    ];
    await scene.append('e');
    expect(await Promise.all([valuesOf(plain, 1), valuesOf(group, 1)])).toEqual([['e'], ['e']]);
    expect(await Promise.all(followed.map((first) => first()))).toEqual(['e', 'e', 'e']);
  });

  test('serves pages over HTTP that it does not have yet', async () => {
    const scene = await lagging(lag);
    for (const path of [`${RECORDS}?`, `${RECORDS}?level=any&`]) {
      expect(await scene.page(`${path}offset=latest`)).toMatchObject({ values: [], nextOffset: 4 });
      expect(await scene.page(`${path}last=1`)).toMatchObject({ values: ['d'] });
      expect(await scene.page(`${path}offset=2`)).toMatchObject({ values: ['c', 'd'] });
      expect(await scene.page(`${path}offset=3`)).toMatchObject({ values: ['d'] });
      expect(await scene.page(`${path}timestamp=${Date.now()}`)).toMatchObject({ nextOffset: 4 });
    }
    expect(await scene.page(RECORDS)).toMatchObject({ values: ALL, tail: 4 });
    expect(await scene.page('/v1/topics/events/streams/room')).toMatchObject({ values: ALL });
    const lines = await scene.request(`${RECORDS}?offset=latest`, { headers: { accept: 'application/x-ndjson' } });
    expect([await lines.text(), lines.headers.get('logdrive-next-offset')]).toEqual(['', '4']);
    expect((await scene.request(`${RECORDS}?offset=5`)).status).toBe(400);
  });

  test("reports the leader's high watermark on Kafka's shared port", async () => {
    const scene = await lagging(lag);
    using wire = scene.cluster.connect('n3');
    expect(await fetchFrom(wire, 'events', 0)).toMatchObject({ values: ['a', 'b'], highWatermark: 4 });
    expect(await fetchFrom(wire, 'events', 2)).toMatchObject({ values: ['c', 'd'], highWatermark: 4 });
    const listed = await wire.ask('ListOffsets', searchRequest('events', -1));
    expect(listed.topics[0].partitions[0].offset).toBe(4);
  });

  test('serves a subscription from its own replica again when it has caught up', async () => {
    const scene = await lagging(lag);
    const subscription = (await scene.client()).topic('events', utf8).subscribe({ from: { offset: 3 } });
    const reading = valuesOf(subscription, 3);
    await subscription.started();
    await scene.append('e');
    scene.releaseEntries();
    await sleep(6_000);
    const [polls, queries] = [
      vi.spyOn(ReplicaReads.prototype, 'readHere'),
      vi.spyOn(ReadLevels.prototype, 'confirmedIndex'),
    ];
    await sleep(6_000);
    expect([polls.mock.calls.length, queries.mock.calls.length]).toEqual([0, 0]);
    await scene.append('f');
    expect(await reading).toEqual(['d', 'e', 'f']);
  });

  test('keeps a subscription open while pages from the leader time out', async () => {
    const scene = await lagging(lag);
    const subscription = (await scene.client()).topic('events', utf8).subscribe({ from: 'latest' });
    await subscription.started();
    const large = 'e'.repeat(100_000);
    await scene.append(large);
    const reading = valuesOf(subscription, 1);
    await sleep(70_000);
    scene.releaseEntries();
    expect(await reading).toEqual([large]);
  });

  test('serves what it has at the level any when the majority is lost, but never guesses the end', async () => {
    const scene = await lagging(lag);
    const topic = (await scene.client()).topic('events', utf8);
    await topic.read(ANY);
    const cutting = scene.cluster.cut('n3', ['n1', 'n2']);
    const readLast = () => scene.expectNoLeader(`${RECORDS}?last=1&level=any`);
    expect(await timed(readLast)).toBeLessThan(3_500);
    await cutting;
    const othersMs = await timed(async () => {
      await readLast();
      const events = await scene.request(`${RECORDS}?offset=latest`, { headers: { accept: 'text/event-stream' } });
      expect(await events.text()).toMatch(/^retry: .*"code":"NO_LEADER"/s);
      expect(await topic.read(ANY)).toMatchObject({ nextOffset: 2, tail: 2 });
      expect(await valuesOf(topic.subscribe(), 2)).toEqual(['a', 'b']);
      expect((await topic.tail(0, { level: 'any' })).offset).toBe(2);
      expect(await (await scene.events(`${RECORDS}?offset=1`))()).toBe('b');
    });
    expect(othersMs).toBeLessThan(500);
  });
});

test('a follower whose lag is not reported yet resolves starts at the leader, and serves later offsets', async () => {
  const scene = await Scene.start();
  const topic = (await scene.client()).topic('events', utf8);
  scene.holdEntries();
  await scene.append('c', 'd');
  const [latest, last, later, subscribed] = await Promise.all([
    scene.page(`${RECORDS}?offset=latest&level=any`),
    scene.page(`${RECORDS}?last=1&level=any`),
    scene.page(`${RECORDS}?offset=3&level=any`),
    valuesOf(topic.subscribe({ from: { offset: 3 } }), 1),
  ]);
  expect([latest.nextOffset, last.values, later.values, subscribed]).toEqual([4, ['d'], ['d'], ['d']]);
});

test('a follower that is far behind fetches small pages for a few subscriptions, and lets the others wait', async () => {
  const scene = await lagging(LAGS['behind a slow link']);
  const topic = (await scene.client()).topic('events', utf8);
  const readers = Array.from({ length: 20 }, () => topic.subscribe({ from: 'latest' }));
  const forwarded = vi.spyOn(Fetch.prototype, 'onForwarded');
  await Promise.all(readers.map((reader) => reader.started()));
  const large = 'e'.repeat(100_000);
  await scene.append(large);
  await sleep(20_000);
  const polls = forwarded.mock.calls.flatMap(([{ start, bytesMax }]) => (start.kind === 'offset' ? [bytesMax] : []));
  expect(polls).toEqual(Array.from({ length: 8 }, () => 64 * 1024));
  scene.releaseEntries();
  expect(await Promise.all(readers.map((reader) => valuesOf(reader, 1)))).toEqual(readers.map(() => [large]));
});

test('a read at the tail of a follower that is far behind gets the next records from the replica', async () => {
  const scene = await lagging(LAGS['behind a slow link']);
  const reading = scene.page(`${RECORDS}?offset=2&limit=1&level=any`);
  await sleep(500);
  scene.releaseEntries();
  expect(await reading).toMatchObject({ node: 'n3', values: ['c'], tail: 4 });
});

test('a Durable Stream is read to its end through a lagging follower', async () => {
  const scene = await Scene.start();
  const path = '/v1/stream/notes';
  const headers = { 'content-type': 'text/plain' };
  expect((await scene.request(path, { method: 'PUT', headers, body: 'a' })).status).toBe(201);
  const { admin } = scene.cluster.client;
  for (const { partition } of (await admin.describeTopic('streams')).partitions) {
    await admin.transferLeader('streams', partition, 'n1');
  }
  await sleep(500);
  scene.holdEntries();
  const url = `http://${addressOf('n1')}${path}`;
  const end = (await fetch(url, { method: 'POST', headers, body: 'b' })).headers.get('stream-next-offset');
  await sleep(4_000);
  expect(await (await scene.request(path)).text()).toBe('ab');
  expect((await scene.request(`${path}?offset=now`)).headers.get('stream-next-offset')).toBe(end);
});

test('a burst of readers shares its queries, and other reads of a follower in step ask no leader', async () => {
  const scene = await Scene.start();
  const topic = (await scene.client()).topic('events', utf8);
  const queries = vi.spyOn(ReadLevels.prototype, 'confirmedIndex');
  const forwarded = vi.spyOn(Fetch.prototype, 'onForwarded');
  await Promise.all([topic.read(ANY), topic.read({ from: { offset: 2 }, ...ANY }), valuesOf(topic.subscribe(), 2)]);
  expect(queries).not.toHaveBeenCalled();
  const readers = Array.from({ length: 200 }, () => topic.subscribe({ from: 'latest' }));
  await Promise.all(readers.map((reader) => reader.started()));
  expect(queries).toHaveBeenCalledTimes(2);
  expect(forwarded).not.toHaveBeenCalled();
});

test('a node that restarts without a majority waits for a leader only once', async () => {
  const scene = await Scene.start();
  const { cluster } = scene;
  await Promise.all(cluster.ids.map((id) => cluster.kill(id)));
  await cluster.launchNode('n3');
  // During its first seconds, a node holds all requests until its catalog is current.
  await sleep(3_000);
  expect(await timed(() => scene.expectNoLeader(`${RECORDS}?last=1&level=any`))).toBeLessThan(2_100);
  const laterMs = await timed(async () => {
    expect(await scene.page(`${RECORDS}?level=any`)).toMatchObject({ values: ['a', 'b'] });
    await scene.expectNoLeader('/v1/topics/orders/records?partition=0&offset=latest&level=any');
  });
  expect(laterMs).toBeLessThan(50);
});

test('a node that has just started waits for its links to the leader', async () => {
  const scene = await Scene.start();
  const { cluster } = scene;
  await cluster.kill('n3');
  await scene.append('c', 'd');
  await cluster.cut('n3', ['n1', 'n2']);
  await cluster.launchNode('n3');
  await sleep(3_000);
  const reading = scene.page(`${RECORDS}?offset=latest&level=any`);
  await sleep(300);
  cluster.network.cut.clear();
  expect(await reading).toMatchObject({ nextOffset: 4 });
});

test('a follower that reaches a majority, but not the leader, waits for the leader only once', async () => {
  const scene = await Scene.start();
  await scene.cluster.cut('n3', ['n1']);
  await sleep(3_000);
  const readLast = () => scene.expectNoLeader(`${RECORDS}?last=1&level=any`);
  expect(await timed(readLast)).toBeLessThan(2_100);
  expect(await timed(readLast)).toBeLessThan(50);
});

test('a page includes every acknowledged record, although the lag of its follower is not reported yet', async () => {
  const scene = await Scene.start();
  const topic = (await scene.client()).topic('events', utf8);
  scene.holdEntries();
  await scene.append('c');
  const from = { offset: 2 };
  expect(await topic.read({ from, ...ANY })).toMatchObject({ records: [], tail: 2 });
  const pages = await Promise.all([
    topic.read({ from }),
    topic.readBatches({ from }),
    scene.page(`${RECORDS}?offset=2`),
  ]);
  expect(pages).toMatchObject([{ records: [{ value: 'c' }] }, { nextOffset: 3 }, { values: ['c'] }]);
});

test('a page fails without a leader, and names the level that needs none', async () => {
  const scene = await lagging(LAGS['behind a slow link']);
  const topic = (await scene.client()).topic('events', utf8);
  await topic.tail();
  await scene.cluster.cut('n3', ['n1', 'n2']);
  const hinted = {
    code: 'NO_LEADER',
    message: expect.stringContaining("With { level: 'any' }, a read needs no leader"),
  };
  await expect(topic.read()).rejects.toMatchObject(hinted);
  await expect(topic.tail()).rejects.toMatchObject(hinted);
  const unhinted = { code: 'NO_LEADER', message: expect.not.stringContaining('any') };
  await expect(topic.read({ from: 'latest' })).rejects.toMatchObject(unhinted);
  const problem = await (await scene.request(RECORDS)).json();
  expect(problem).toMatchObject({ code: 'NO_LEADER', detail: expect.stringContaining('With level=any') });
});

test('subscriptions that start at the end wait for a leader, and get no old record', async () => {
  const scene = await lagging(LAGS['behind a slow link']);
  await using client = await connect(addressOf('n3'), { discover: false });
  const topic = client.topic('events', utf8);
  await topic.tail();
  await scene.cluster.cut('n3', ['n1', 'n2']);
  const [latest, last] = [topic.subscribe({ from: 'latest' }), topic.subscribe({ from: { last: 1 } })];
  const reading = Promise.all([valuesOf(latest, 1), valuesOf(last, 1)]);
  await sleep(20_000);
  scene.cluster.network.cut.clear();
  scene.releaseEntries();
  await Promise.all([latest.started(), last.started()]);
  await scene.append('e');
  expect(await reading).toEqual([['e'], ['d']]);
});

test.each(['', '&level=any'])('a read at the latest record%s outlasts an election', async (level) => {
  const scene = await Scene.start();
  scene.holdEntries();
  await scene.append('c', 'd');
  const killing = scene.cluster.kill('n1');
  expect(await scene.page(`${RECORDS}?offset=latest${level}`)).toMatchObject({ nextOffset: 4 });
  await killing;
});

test('a running subscription learns the end of the log when its replica falls behind', async () => {
  const scene = await Scene.start();
  const subscription = (await scene.client()).topic('events', utf8).subscribe();
  const reading = valuesOf(subscription, 4);
  await subscription.caughtUp();
  await LAGS['behind a slow link'](scene);
  await sleep(15_000);
  expect(await Promise.race([subscription.caughtUp(), sleep(3_000).then(() => 'waiting')])).toBe('waiting');
  scene.releaseEntries();
  expect(await reading).toEqual(ALL);
});

test.each(['n1', 'n3'])('readers at the latest record get an append that follows their calls on %s', async (node) => {
  await Scene.start();
  await using client = await connect(addressOf(node), { discover: false });
  const topic = client.topic('events', utf8);
  await topic.stream('room').append('warm');
  const subscribed = [1, 2, 3].map(() => valuesOf(topic.subscribe({ from: 'latest' }), 1));
  const pages = [{}, {}, ANY, ANY].map((level) => topic.read({ from: 'latest', waitMs: 1_000, ...level }));
  await topic.stream('room').append('x');
  expect((await Promise.all(pages)).map(({ records }) => records.length)).toEqual([1, 1, 1, 1]);
  expect(await Promise.all(subscribed)).toEqual([['x'], ['x'], ['x']]);
});

test('clients that know other nodes do not queue on a follower that is far behind', async () => {
  const scene = await lagging(LAGS['behind a slow link']);
  const clients = await scene.clientsOfAllNodes();
  const reading = clients.map((client) => valuesOf(client.topic('events', utf8).subscribe({ from: { offset: 4 } }), 1));
  await sleep(3_000);
  await scene.append('e');
  expect(await Promise.all(reading)).toEqual(clients.map(() => ['e']));
});

test('readers that need current records leave a follower that is far behind', async () => {
  const scene = await lagging(LAGS['after a restart']);
  const { token } = await scene.cluster.client.topic('events', utf8).append({ key: 'other', value: 'e' });
  for (const client of await scene.clientsOfAllNodes()) {
    const topic = client.topic('events', utf8);
    expect(await valuesOf(topic.stream('room').read(), 4)).toEqual(ALL);
    expect(await valuesOf(topic.subscribe({ level: 'linearizable' }), 4)).toEqual(ALL);
    expect(await valuesOf(topic.subscribe({ from: { offset: 2 }, level: 'linearizable' }), 2)).toEqual(['c', 'd']);
    expect(await valuesOf(topic.subscribe({ tokens: [token!] }), 4)).toEqual(ALL);
  }
});

test('a linearizable subscription waits briefly for a follower that is far behind', async () => {
  const scene = await lagging(LAGS['after a restart']);
  const reading = valuesOf((await scene.client()).topic('events', utf8).subscribe({ level: 'linearizable' }), 4);
  await sleep(500);
  scene.releaseEntries();
  expect(await reading).toEqual(ALL);
});

test('readers at the latest record get a following append on a follower whose lag is not reported yet', async () => {
  const scene = await Scene.start();
  const topic = (await scene.client()).topic('events', utf8);
  await topic.stream('room').append('warm');
  await sleep(100);
  scene.holdEntries();
  await scene.append('c');
  const subscribed = valuesOf(topic.subscribe({ from: 'latest' }), 1);
  const pages = [{}, ANY].map((level) => topic.read({ from: 'latest', waitMs: 3_000, ...level }));
  await topic.stream('room').append('x');
  await sleep(300);
  scene.releaseEntries();
  for (const page of pages) expect(await page).toMatchObject({ records: [{ value: 'x' }] });
  expect(await subscribed).toEqual(['x']);
});

test('a follower that is far behind does not serve a stream that was deleted meanwhile', async () => {
  const scene = await Scene.start();
  scene.holdEntries();
  await scene.cluster.client.topic('events', utf8).stream('room').delete();
  await scene.append('new');
  await sleep(4_000);
  expect(await valuesOf((await scene.client()).topic('events', utf8).stream('room').read(), 1)).toEqual(['new']);
});

test("a restarted follower without a link to the leader reads for Kafka's clients from another follower", async () => {
  const scene = await Scene.start();
  const { cluster } = scene;
  await cluster.kill('n3');
  await scene.append('c', 'd');
  await cluster.cut('n3', ['n1']);
  await cluster.launchNode('n3');
  await sleep(8_000);
  using wire = cluster.connect('n3');
  await fetchFrom(wire, 'events', 0);
  await sleep(300);
  expect(await fetchFrom(wire, 'events', 2)).toMatchObject({ values: ['c', 'd'], highWatermark: 4 });
});

test("a lagging follower reports no high watermark to Kafka's clients while its new leader cannot commit", async () => {
  const scene = await Scene.start();
  const { cluster } = scene;
  await cluster.kill('n3');
  await scene.append('c', 'd');
  await sleep(1_000);
  const carry = cluster.network.carry;
  cluster.network.carry = (from, to, lane, ...rest) => {
    if (to !== 'n3' || lane !== 'bulk') carry(from, to, lane, ...rest);
  };
  await cluster.startNode('n3');
  await cluster.kill('n1');
  await sleep(10_000);
  using wire = cluster.connect('n3');
  expect(await fetchFrom(wire, 'events', 0)).toMatchObject({ values: ['a', 'b'], highWatermark: -1 });
  expect(await fetchFrom(wire, 'events', 2)).toMatchObject({ values: [], highWatermark: -1 });
});

test("a lagging follower reports no high watermark to Kafka's clients until it has an entry of its new leader", async () => {
  const scene = await Scene.start();
  const { cluster } = scene;
  const carry = cluster.network.carry;
  const held: (() => void)[] = [];
  cluster.network.carry = (from, to, lane, ...rest) => {
    const deliver = () => carry(from, to, lane, ...rest);
    if (to === 'n3' && lane === 'bulk') held.push(deliver);
    else deliver();
  };
  await scene.append('c', 'd');
  await sleep(3_000);
  await cluster.client.admin.transferLeader('events', 0, 'n2');
  await sleep(100);
  using wire = cluster.connect('n3');
  expect(await fetchFrom(wire, 'events', 0)).toMatchObject({ values: ['a', 'b'], highWatermark: -1 });
  cluster.network.carry = carry;
  for (const deliver of held) deliver();
  await sleep(500);
  expect(await fetchFrom(wire, 'events', 0)).toMatchObject({ values: ALL, highWatermark: 4 });
});
