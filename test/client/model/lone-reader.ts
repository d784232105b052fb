/** An application that reads without a group, and continues from its cursor or position after a restart. */
import {
  type Client,
  LogError,
  type StartAt,
  type SubscribeOptions,
  type Subscription,
} from '../../../src/client/index.ts';
import { cursorIn } from '../../../src/protocol/index.ts';
import { type Delivery, drawShared, drawTopic, drawWork, Pauses, read, WAYS, type Way } from './reading.ts';
import { type Rules, Track } from './track.ts';
import { sleep, someOf, until, type World } from './world.ts';

export class LoneReader {
  readonly #world: World;
  readonly #client: Client;
  readonly #way: Way;
  readonly #work: () => Promise<void>;
  readonly #options: SubscribeOptions;
  readonly #rules: Rules;
  readonly #subscription: Subscription<unknown, string>;
  readonly #stop = new AbortController();
  readonly #tracks = new Map<number, Track>();
  /** The tail of each partition when the subscription started. */
  readonly #tails: readonly number[];
  /** The start of all partitions, as of the last seek. */
  #from: StartAt;
  #loop: Promise<void>;
  #state: 'reading' | 'finished' | LogError = 'reading';
  readonly #pauses = new Pauses();
  /** The first batch of each partition. */
  readonly #cursors = new Map<number, { readonly cursor: string; readonly nextOffset: number }>();

  /** Nothing may be appended until started() has resolved. */
  constructor(world: World, before?: LoneReader) {
    const { random, topic } = world;
    const all = topic.partitions.map((_, partition) => partition);
    const { cursor, position } = before === undefined ? { position: undefined } : before.#subscription;
    this.#world = world;
    this.#work = drawWork(world);
    this.#client = world.broker.client();
    this.#way = random.pick(WAYS);
    this.#from = position === undefined ? topic.drawStart() : 'earliest';
    const tokens = topic.partitions.flatMap(({ token }) => token ?? []);
    this.#options = world.drawn('subscribe', {
      from: position === undefined ? this.#from : random.pick([cursor, position, JSON.parse(JSON.stringify(position))]),
      ...(random.chance(0.4) && { to: random.pick(['tail', { offset: random.below(30) }, topic.drawTime()] as const) }),
      ...(random.chance(0.2) && { partitions: [random.pick(all)] }),
      ...random.pick([{}, { level: 'linearizable' as const }, tokens.length > 0 ? { tokens } : {}]),
      ...someOf(world, { signal: this.#stop.signal }),
      ...drawShared(world),
    });
    this.#rules = { ...this.#options, name: 'the reader', isOrdered: this.#way !== 'two loops' };
    world.note(`the reader starts: ${this.#way} ${JSON.stringify(this.#options)}`);
    this.#tails = topic.partitions.map(({ acknowledged }) => acknowledged);
    for (const partition of this.#options.partitions ?? all) {
      // A cursor keeps the partitions that the last reader did not read.
      const offset = cursorIn(this.#options.from)?.get(partition)?.offset ?? position?.get(partition);
      this.#startAt(offset === undefined ? this.#from : { offset }, partition);
    }
    this.#subscription = drawTopic(world, this.#client).subscribe(this.#options);
    this.#loop = this.#read(this.#way);
  }

  async started(): Promise<void> {
    // The loop gets the same error.
    await this.#subscription.started().catch(() => undefined);
  }

  #startAt(start: StartAt, partition: number): void {
    this.#tracks.get(partition)?.end();
    this.#tracks.set(partition, new Track(this.#world, this.#rules, partition, start));
  }

  async #read(way: Way): Promise<void> {
    this.#state = 'reading';
    try {
      await read(this.#world, this.#subscription, way, (delivery) => this.#handle(delivery));
      this.#state = 'finished';
    } catch (error) {
      if (!LogError.is(error)) throw error;
      const { code, details } = error;
      this.#state = error;
      this.#world.note(`the reader fails: ${error.message}`);
      if (this.#stop.signal.aborted && (code === 'ABORTED' || code === 'CLOSED')) return;
      const track = this.#tracks.get(details.partition!);
      this.#world.check(track !== undefined, () => `the reader failed with ${code}`);
      track?.checkFailure(code, details.offset);
    }
  }

  async #handle({ partition, nextOffset, cursor, records }: Delivery): Promise<boolean> {
    const { check } = this.#world;
    const track = this.#tracks.get(partition);
    check(
      track !== undefined && !this.#pauses.has(partition),
      () => `the reader got a record of partition ${partition}`,
    );
    for (const record of records) {
      check(record.offset < this.#endOf(partition), () => `the reader got ${partition}/${record.offset} after its end`);
      track?.receive(record);
      track?.handled.add(record.offset);
    }
    if (cursor !== undefined && !this.#cursors.has(partition)) this.#cursors.set(partition, { cursor, nextOffset });
    await this.#work();
    return true;
  }

  #endOf(partition: number): number {
    const { to } = this.#options;
    if (to === undefined) return Number.POSITIVE_INFINITY;
    return to === 'tail' ? this.#tails[partition]! : this.#world.topic.lowestStart(to, partition);
  }

  /** Checks the position against the records that the loop has got. */
  observe(): void {
    const { position } = this.#subscription;
    for (const [partition, track] of this.#tracks) {
      const offset = position.get(partition);
      if (offset === undefined) continue;
      track.onStarted();
      const { low, high } = track.positionAfter(track.delivered);
      const isRight = offset >= Math.min(low, this.#endOf(partition)) && offset <= high;
      this.#world.check(isRight, () => `the reader is at ${partition}/${offset}, not from ${low} to ${high}`);
    }
  }

  onPartitionAdded(partition: number): void {
    if (this.#options.partitions !== undefined || this.#options.to === 'tail' || this.#state === 'finished') return;
    this.#startAt(typeof this.#from === 'object' && 'timestamp' in this.#from ? this.#from : 'earliest', partition);
  }

  togglePause(): void {
    const { random, note } = this.#world;
    const partition = random.pick([undefined, ...this.#subscription.tail.keys()]);
    note(`the reader ${this.#pauses.toggle(this.#subscription, partition)}`);
  }

  /** After an error, this continues past it, as the manual offers. */
  async seek(): Promise<void> {
    const { random, topic, note } = this.#world;
    const [state, known] = [this.#state, [...this.#subscription.tail.keys()]];
    // A loop that has not noticed an error yet would miss it.
    if (known.length < this.#tracks.size && state === 'reading') return;
    const failed = typeof state === 'object' ? state.details : undefined;
    const partition = failed?.partition ?? (random.chance(0.7) ? random.pick(known) : undefined);
    const pastError: StartAt = (state as LogError).code === 'INVALID' ? { offset: failed!.offset! + 1 } : 'earliest';
    const stored = failed === undefined && random.chance(0.4) ? this.#cursors.get(partition ?? -1) : undefined;
    const drawn = stored === undefined ? topic.drawStart(partition) : { offset: stored.nextOffset };
    const start = failed === undefined ? drawn : pastError;
    if (partition === undefined && known.length < this.#tracks.size) return;
    note(`the reader seeks ${stored?.cursor ?? JSON.stringify(start)} in ${partition ?? 'all'}`);
    // The other partitions continue at their position, so a second loop's records after it come again.
    for (const [other, offset] of this.#way === 'two loops' ? this.#subscription.position : []) {
      this.#startAt({ offset }, other);
    }
    for (const each of partition === undefined ? known : [partition]) this.#startAt(start, each);
    if (partition === undefined) this.#from = start;
    if (stored === undefined) this.#subscription.seek(start, partition);
    else this.#subscription.seek(stored.cursor);
    // A web stream stays closed or errored.
    if (state !== 'reading') this.#loop = this.#read(this.#way === 'readable' ? 'records' : this.#way);
  }

  #missing(): string[] {
    return [...this.#tracks].flatMap(([partition, track]) => {
      const end = Math.min(this.#endOf(partition), this.#world.topic.partitions[partition]!.acknowledged);
      const { high } = track.positionAfter(track.delivered);
      return high < end ? [`${partition}/${high}`] : [];
    });
  }

  /** Waits until the reader has got everything, or has failed. */
  async finish(): Promise<void> {
    const { check } = this.#world;
    this.#pauses.resume(this.#subscription);
    const lacks = (at: string) => this.#state === 'reading' || Number.parseInt(at, 10) < this.#tails.length;
    const isDone = () => typeof this.#state === 'object' || !this.#missing().some(lacks);
    check(await until(isDone), () => `the reader never got ${this.#missing()}`);
    const isCaughtUp = this.#subscription.caughtUp().then(
      () => this.#options.to !== undefined || this.#subscription.lag === 0,
      () => true,
    );
    check(await Promise.race([isCaughtUp, sleep(60_000).then(() => false)]), () => 'the reader did not catch up');
    await this.close();
  }

  async close(): Promise<void> {
    this.observe();
    this.#stop.abort();
    if (this.#options.signal === undefined) {
      await (this.#world.random.chance(0.5) ? this.#subscription.close() : this.#client.close());
    }
    await this.#loop;
    this.observe();
    for (const track of this.#tracks.values()) track.end();
    await this.#client.close();
  }
}
