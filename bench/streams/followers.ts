/**
 * Readers that follow one stream each, on many connections, as browsers and devices do. Records are appended at a fixed
 * rate, each to the next stream; latencies are measured from the planned time of a record.
 */
import type { Client } from '../../src/client/index.ts';
import type { BenchCluster } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import type { BenchContext } from '../scenario.ts';
import { Schedule } from '../schedule.ts';

/** The number of readers per connection. */
const PER_CONNECTION = 100;
/** Streams whose first record is awaited at a time. */
const OPENED_AT_ONCE = 500;
const WARM_UP_SECONDS = 1;

export interface FollowersLoad {
  readonly topic: string;
  readonly subscribers: number;
  readonly size: number;
  readonly perSecond: number;
  nameOf(stream: number): string;
}

export class Followers {
  readonly #load: FollowersLoad;
  readonly #producing: Client;
  #schedule: Schedule;
  #deliveredMs = new Float64Array(0);
  #left = 0;
  #over: () => void = () => undefined;
  #fail: (error: unknown) => void = () => undefined;

  private constructor(producing: Client, load: FollowersLoad) {
    this.#producing = producing;
    this.#load = load;
    this.#schedule = new Schedule(load.perSecond);
  }

  /** Resolves when each reader has received the first record of its stream. */
  static async start(
    context: BenchContext,
    cluster: BenchCluster,
    producing: Client,
    load: FollowersLoad,
  ): Promise<Followers> {
    const followers = new Followers(producing, load);
    let client = producing;
    for (let first = 0; first < load.subscribers; first += OPENED_AT_ONCE) {
      const opened: Promise<void>[] = [];
      for (let stream = first; stream < Math.min(first + OPENED_AT_ONCE, load.subscribers); stream += 1) {
        if (stream % PER_CONNECTION === 0) {
          const server = cluster.servers[(stream / PER_CONNECTION) % cluster.servers.length]!;
          client = await connectTo(context, { servers: [server] }, { discover: false });
        }
        opened.push(new Promise((resolve, reject) => followers.#follow(client, stream, resolve).catch(reject)));
      }
      await Promise.all(opened);
    }
    return followers;
  }

  /** @returns ms from the planned time of each record until it was acknowledged, and until its reader had it. */
  async run(seconds: number): Promise<{ readonly ackedMs: Float64Array; readonly deliveredMs: Float64Array }> {
    const { topic, subscribers, size, perSecond, nameOf } = this.#load;
    const skipped = perSecond * WARM_UP_SECONDS;
    const count = skipped + perSecond * seconds;
    this.#schedule = new Schedule(perSecond);
    this.#deliveredMs = new Float64Array(count);
    this.#left = count;
    const delivered = new Promise<void>((resolve, reject) => {
      this.#over = resolve;
      this.#fail = reject;
    });
    const producer = this.#producing.topic(topic).producer();
    const sent = this.#schedule.run(count, (n) => {
      const value = new Uint8Array(size);
      new DataView(value.buffer).setUint32(0, n + 1);
      return producer.send({ key: Buffer.from(nameOf(n % subscribers)), value });
    });
    const [ackedMs] = await Promise.all([sent, delivered]);
    await producer.close();
    return { ackedMs: ackedMs.subarray(skipped), deliveredMs: this.#deliveredMs.subarray(skipped) };
  }

  async #follow(client: Client, stream: number, opened: () => void): Promise<void> {
    const { topic, subscribers, nameOf } = this.#load;
    try {
      for await (const { value } of client.topic(topic).stream(nameOf(stream)).read()) {
        const n = new DataView(value.buffer, value.byteOffset).getUint32(0) - 1;
        opened();
        // Older records of the stream have other values.
        if (n < 0 || n >= this.#deliveredMs.length) continue;
        if (n % subscribers !== stream || this.#deliveredMs[n] !== 0) {
          throw new Error(
            `the reader of stream ${stream} received record ${n}, which is not its own or a repeated one`,
          );
        }
        this.#deliveredMs[n] = performance.now() - this.#schedule.dueMs(n);
        this.#left -= 1;
        if (this.#left === 0) this.#over();
      }
    } catch (error) {
      this.#fail(error);
      throw error;
    }
  }
}
