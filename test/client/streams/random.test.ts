/**
 * Random steps on streams through the client, HTTP and Durable Streams, with kills, restarts, forks, trims and
 * passing days, compared with a model. The topic had records before it had streams.
 */
// @module-tag slow
import { expect, test } from 'vitest';
import { type Client, utf8 } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { randomBelow } from '../../protocol/support/fuzz.ts';
import { amount, firstSeed } from '../../support/amount.ts';

/** What a stream has. Undefined: there is none. */
interface Known {
  readonly values: string[];
  isClosed: boolean;
  isDurable: boolean;
}

const NAMES = ['a', 'b', 'c', 'd', 'e'];
const STEPS = 60;
const HOUR = 3_600_000;

class Run {
  readonly #below: (limit: number) => number;
  readonly #broker: TestBroker;
  readonly #client: Client;
  readonly #model = new Map<string, Known>();
  #count = 0;

  constructor(below: (limit: number) => number, broker: TestBroker) {
    this.#below = below;
    this.#broker = broker;
    this.#client = broker.client();
  }

  /** Restarted nodes have new ports. */
  get #url(): string {
    return `${new URL(String(this.#broker.url).split(',')[0]!.replace(/^ws/, 'http')).origin}/v1`;
  }

  /** Records from before the topic had streams. */
  async begin(): Promise<void> {
    const { admin } = this.#client;
    await admin.createTopic({ name: 'streams' });
    for (const name of NAMES.slice(0, this.#below(NAMES.length))) {
      await this.#client.topic('streams', utf8).append({ key: name, value: 'old;' });
      this.#model.set(name, { values: ['old;'], isClosed: false, isDurable: false });
    }
    await admin.enableStreams('streams');
  }

  async #send(method: string, path: string, body?: string, headers: Record<string, string> = {}): Promise<number> {
    const init = { method, headers: { 'content-type': 'text/plain', ...headers }, body: body ?? null };
    return (await fetch(`${this.#url}/${path}`, init)).status;
  }

  async step(): Promise<string> {
    const name = NAMES[this.#below(NAMES.length)]!;
    const known = this.#model.get(name);
    const stream = this.#client.topic('streams', utf8).stream(name);
    const value = `${this.#count++};`;
    const what = this.#below(13);
    const isTaken = known?.isClosed !== true;
    const append = (isDone: boolean): void => {
      expect([name, what, isDone]).toEqual([name, what, isTaken]);
      if (!isDone) return;
      if (known === undefined) this.#model.set(name, { values: [value], isClosed: false, isDurable: false });
      else known.values.push(value);
    };
    if (what === 0 || what === 1) {
      append(
        await stream.append(value).then(
          () => true,
          () => false,
        ),
      );
    } else if (what === 2) {
      append((await this.#send('POST', `topics/streams/streams/${name}`, value)) === 200);
    } else if (what === 3 && known?.isDurable !== false) {
      const status = await this.#send('PUT', `stream/${name}`, value);
      if (known === undefined) this.#model.set(name, { values: [value], isClosed: false, isDurable: true });
      expect([name, what, status]).toEqual([name, what, known === undefined ? 201 : known.isClosed ? 409 : 200]);
    } else if (what === 4 && known?.isDurable === true) {
      append((await this.#send('POST', `stream/${name}`, value)) === 204);
    } else if (what === 5 && known !== undefined) {
      await stream.close();
      known.isClosed = true;
    } else if (what === 6 && known !== undefined) {
      if (known.isDurable) expect(await this.#send('DELETE', `stream/${name}`)).toBe(204);
      else await stream.delete();
      this.#model.delete(name);
    } else if (what === 7 && this.#below(3) === 0) {
      await this.#client.admin.trim('streams', (await this.#client.topic('streams').tail()).offset);
      this.#model.clear();
    } else if (what === 8 && this.#below(3) === 0) {
      await this.#broker.advance(6 * HOUR);
    } else if (what === 9 && this.#below(3) === 0) {
      await this.#broker.kill('leader', 'streams');
      await this.#broker.restart();
    } else if (what === 10) {
      await this.#fork(name);
    } else if (what === 11 && known === undefined) {
      expect(await this.#send('PUT', `stream/${name}`, value, { 'stream-ttl': '60' })).toBe(201);
      await this.#broker.advance(HOUR);
    } else if (what === 12 && known !== undefined && known.values.length > 0) {
      let last = 0;
      for await (const { offset } of stream.read({ follow: false })) last = offset;
      await stream.trim(last);
      known.values.splice(0, known.values.length - 1);
    }
    return `${what} ${name}`;
  }

  /** Forks a stream under a name of its own, which is deleted before anything happens to the source. */
  async #fork(name: string): Promise<void> {
    const known = this.#model.get(name);
    if (known?.isDurable !== true) return;
    const text = known.values.join('');
    expect(await this.#send('PUT', 'stream/fork', undefined, { 'stream-forked-from': `/v1/stream/${name}` })).toBe(201);
    expect(await this.#send('POST', 'stream/fork', 'own')).toBe(204);
    expect(await (await fetch(`${this.#url}/stream/fork`)).text()).toBe(`${text}own`);
    expect(await this.#send('DELETE', 'stream/fork')).toBe(204);
  }

  async check(steps: readonly string[]): Promise<void> {
    const listed: string[] = [];
    for await (const { stream } of this.#client.admin.listStreams('streams')) listed.push(stream);
    expect({ steps, listed: listed.sort() }).toEqual({ steps, listed: [...this.#model.keys()].sort() });
    for (const name of NAMES) {
      const known = this.#model.get(name);
      const values: string[] = [];
      const records = this.#client.topic('streams', utf8).stream(name).read({ follow: false });
      for await (const { value } of records) values.push(value);
      expect({ steps, name, values }).toEqual({ steps, name, values: known?.values ?? [] });
      if (known?.isDurable !== true) continue;
      const response = await fetch(`${this.#url}/stream/${name}`);
      const shown = { text: await response.text(), isClosed: response.headers.get('stream-closed') === 'true' };
      expect({ steps, name, ...shown }).toEqual({ steps, name, text: known.values.join(''), isClosed: known.isClosed });
    }
  }
}

test.each(Array.from({ length: amount(3, 100) }, (_, at) => firstSeed(0) + at))(
  'streams agree with a model, seed %i',
  async (seed) => {
    const broker = await testBroker({ listen: true, nodes: seed % 2 === 0 ? 1 : 3 });
    try {
      const run = new Run(randomBelow(seed), broker);
      await run.begin();
      const steps: string[] = [];
      for (let step = 0; step < STEPS; step += 1) {
        steps.push(await run.step());
        await run.check(steps);
      }
    } finally {
      await broker.stop();
    }
  },
);
