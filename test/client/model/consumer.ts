/** A process of an application with a consumer in the group. */
import {
  type Client,
  type ExactlyOnceBatch,
  type GroupSubscribeOptions,
  type GroupSubscription,
  LogError,
  type RunningBatch,
  utf8,
} from '../../../src/client/index.ts';
import { GROUP, type GroupModel, type Owner, type Ownership } from './group-model.ts';
import {
  checkBatch,
  type Delivery,
  drawShared,
  drawSize,
  drawTopic,
  drawWork,
  Pauses,
  read,
  WAYS,
  type Way,
} from './reading.ts';
import { PARKED } from './topic-model.ts';
import { exactly, hull, type Rules } from './track.ts';
import { sleep, someOf, type World } from './world.ts';

export const SAVING = ['automatic', 'positions', 'handled', 'never'] as const;
export type Saving = (typeof SAVING)[number];

/** The topic to which consumers with `exactlyOnce` append one record for each call of their handler. */
export const OUTPUT = 'output';

const STOPS = ['drain', 'drain client', 'signal', 'break', 'time limit', 'close', 'crash'] as const;
export const EXPIRES_MS: number = 1_000 * 86_400_000;
/** Shorter than some work. */
const HURRIED_MS = 30;

export interface ConsumerPlan {
  readonly name: string;
  readonly saving: Saving;
  readonly instance: string | undefined;
  /** The last consumer passes every obstacle, and saves every batch. */
  readonly isLast: boolean;
  /** Whether it sets `exactlyOnce` if it uses run(). */
  readonly mayCommit: boolean;
}

export class Consumer implements Owner {
  readonly plan: ConsumerPlan;
  readonly rules: Rules;
  readonly savesByHand: boolean;
  readonly saves: { called: number; resolved: number } = { called: 0, resolved: 0 };
  readonly ended: Promise<void>;
  isAbrupt: boolean;
  isStopping = false;
  readonly #world: World;
  readonly #group: GroupModel;
  readonly #client: Client;
  readonly #work: () => Promise<void>;
  readonly #options: GroupSubscribeOptions;
  readonly #subscription: GroupSubscription<unknown, string>;
  readonly #stop = new AbortController();
  /** The last ownership of each partition, also after its end. */
  readonly #owned = new Map<number, Ownership>();
  readonly #notReady = new Set<number>();
  readonly #pauses = new Pauses();
  /** The cursor of the last batch of each partition, and its offset. */
  readonly #cursors = new Map<number, { readonly cursor: string; readonly offset: number }>();
  /** A subscription to another topic, which shares the member. */
  #other: GroupSubscription<Uint8Array> | undefined;
  readonly #isExactlyOnce: boolean;
  /** The numbers of the calls of its handler that have returned while it owned their partition. */
  readonly #returned = new Set<string>();
  #mustBreak = false;
  /** Whether one handler may end while another one calls save(). */
  #isConcurrent: boolean;

  constructor(world: World, group: GroupModel, plan: ConsumerPlan) {
    const { random } = world;
    const { name, saving, instance, isLast } = plan;
    // With two loops, a record's offset says nothing about those before it.
    const possible = WAYS.filter((each) => each !== 'two loops' || saving !== 'positions');
    // A stream cannot read a group that saves automatically.
    const ways = possible.map((each) => (each === 'readable' && saving === 'automatic' ? 'records' : each));
    const way = random.pick<Way | 'run'>(isLast ? ['batches', 'run'] : [...ways, 'run', 'run']);
    this.#world = world;
    this.#work = drawWork(world);
    this.#group = group;
    this.plan = plan;
    this.savesByHand = saving !== 'automatic';
    this.#client = world.broker.client();
    this.#options = world.drawn('subscribe in a group', {
      group: GROUP,
      from: group.from,
      sessionMs: random.pick([1_000, 2_000]),
      ...(instance !== undefined && { instance }),
      ...(this.savesByHand ? { saveMs: false as const } : someOf(world, { saveMs: 50 })),
      ...(!isLast && random.chance(0.15) && { revokeMs: HURRIED_MS }),
      ...someOf(world, { expiresAfterMs: EXPIRES_MS, signal: this.#stop.signal }),
      ...drawShared(world),
      ...(isLast && { onTrimmed: 'earliest' as const, onUndecodable: 'skip' as const }),
      ...(isLast && world.topic.kind === 'compacted' && { onMissedDeletions: 'warn' as const }),
      onGained: (partitions: readonly number[]) => this.#onGained(partitions),
      onLost: (partitions: readonly number[]) => this.#onLost(partitions),
    });
    this.isAbrupt = this.#options.revokeMs === HURRIED_MS;
    this.#isConcurrent = way === 'two loops';
    this.#isExactlyOnce = way === 'run' && plan.mayCommit;
    this.rules = { ...this.#options, name, isOrdered: way !== 'two loops' };
    world.note(`${name} starts: ${way}, ${saving}, ${JSON.stringify(this.#options)}`);
    this.#subscription = drawTopic(world, this.#client).subscribe(this.#options);
    this.ended = this.#run(way);
  }

  async #run(way: Way | 'run'): Promise<void> {
    const { random, check, note } = this.#world;
    const { name, saving, isLast } = this.plan;
    try {
      if (this.savesByHand && saving !== 'never' && (isLast || random.chance(0.5))) await this.#save();
      if (way === 'run') await this.#runBatches();
      else await read(this.#world, this.#subscription, way, (delivery) => this.#handle(delivery));
      check(this.isStopping, () => `the loop of ${name} has ended`);
    } catch (error) {
      if (!LogError.is(error)) throw error;
      const { code, details, message } = error;
      note(`${name} fails: ${message}`);
      const track = this.#owned.get(details.partition!)?.track;
      if (track !== undefined && code !== 'CONSUMER_FENCED') track.checkFailure(code, details.offset);
      else check(this.isAbrupt, () => `${name} failed with ${code}`);
    }
    this.isStopping = true;
    await this.#subscription.drain().catch((error) => check(this.isAbrupt, () => `${name} failed to drain: ${error}`));
    await this.#leaveOther();
    const kept = [...this.#group.owners.values()].filter(({ owner }) => owner === this);
    check(kept.length === 0, () => `${name} has ended, but not all of its signals have aborted`);
    if (this.#isExactlyOnce) await this.#checkOutput();
  }

  async #checkOutput(): Promise<void> {
    const { broker, check } = this.#world;
    const { name } = this.plan;
    const due = new Set(this.#returned);
    for await (const { key, value } of broker.client().topic(OUTPUT, utf8).subscribe({ to: 'tail' })) {
      if (key === name) check(due.delete(value), () => `call ${value} of ${name} has surplus output`);
    }
    check(due.size === 0 || this.isAbrupt, () => `the calls ${[...due]} of ${name} lack their output`);
  }

  async #runBatches(): Promise<void> {
    const { random, check, drawn } = this.#world;
    const { name, isLast } = this.plan;
    const sized = { ...drawSize(this.#world), ...someOf(this.#world, { concurrency: 2 }) };
    const options = drawn('run', { ...sized, ...(name === 'c2' && { reportMessages: true }) });
    const running = new Set<number>();
    this.#isConcurrent = options.concurrency !== undefined;
    const handler = async (batch: RunningBatch<unknown, string>): Promise<void> => {
      const { partition } = batch;
      checkBatch(this.#world, batch, options.maxRecords ?? 1_000);
      const isFree = !running.has(partition) && running.size < (options.concurrency ?? 1);
      check(isFree, () => `${name} runs partition ${partition} beside ${[...running]}`);
      running.add(partition);
      try {
        if (!isLast && batch.attempt < 3 && random.chance(0.1)) await this.#failHalfway(batch);
        await this.#handle(batch, false);
      } finally {
        running.delete(partition);
      }
    };
    if (!this.#isExactlyOnce) return await this.#subscription.run(handler, options);
    let calls = 0;
    const appending = async (batch: ExactlyOnceBatch<unknown, string>): Promise<void> => {
      const value = `${++calls}`;
      batch.append({ topic: OUTPUT, key: name, value });
      await handler(batch);
      if (!batch.signal.aborted) this.#returned.add(value);
    };
    await this.#subscription.run(appending, drawn('run', { ...options, exactlyOnce: true as const }));
  }

  /** Handles some records of a batch, may save that progress, and throws. */
  async #failHalfway({ partition, offset, records }: Delivery): Promise<never> {
    const { random, note } = this.#world;
    const ownership = this.#owned.get(partition)!;
    const { track } = ownership;
    const maySave = this.plan.saving !== 'never' && !this.#isExactlyOnce;
    const next = maySave && random.chance(0.5) ? random.pick(records).offset : undefined;
    note(`${this.plan.name} throws at ${partition}/${offset}, with ${next} saved`);
    for (const record of records) track.receive(record);
    ownership.unhandled.add(offset);
    await this.#work();
    for (const record of records) if (record.offset < (next ?? 0)) track.handled.add(record.offset);
    if (next !== undefined && this.#group.owners.get(partition) === ownership) await this.#save(ownership, next);
    track.repeatFrom(next ?? offset);
    ownership.unhandled.delete(offset);
    throw new Error('The batch has failed.');
  }

  /** Subscribes to a second topic in the group, or drains that subscription. The topic may not exist. */
  toggleOther(): void {
    const { random, note } = this.#world;
    const { sessionMs, revokeMs, instance } = this.#options;
    note(`${this.plan.name} ${this.#other === undefined ? 'joins' : 'leaves'} another topic`);
    if (this.#other !== undefined) return void this.#leaveOther();
    const shared = JSON.parse(JSON.stringify({ group: GROUP, sessionMs, revokeMs, instance }));
    const other = this.#client
      .topic(random.pick([PARKED, PARKED, 'missing']))
      .subscribe(shared as GroupSubscribeOptions);
    this.#other = other;
  }

  async #leaveOther(): Promise<void> {
    const other = this.#other;
    const isRight = () => this.isAbrupt || this.#client.state !== 'ready';
    await other?.drain().catch((error) => this.#world.check(isRight(), () => `${this.plan.name}: ${error}`));
    if (this.#other === other) this.#other = undefined;
  }

  async #onGained(partitions: readonly number[]): Promise<void> {
    const { random, note } = this.#world;
    note(`${this.plan.name} gains ${partitions}`);
    for (const partition of partitions) {
      const ownership = this.#group.gain(this, partition);
      this.#owned.set(partition, ownership);
      this.#notReady.add(partition);
      this.#pauses.partitions.delete(partition);
      this.#subscription.signalOf(partition).addEventListener('abort', () => this.#group.lose(ownership));
    }
    if (random.chance(0.2)) await sleep(random.below(100));
    for (const partition of partitions) this.#notReady.delete(partition);
  }

  #onLost(partitions: readonly number[]): void {
    const { check, note } = this.#world;
    const { name } = this.plan;
    note(`${name} loses ${partitions}`);
    if (this.isAbrupt) return;
    for (const partition of partitions) {
      const isDone = this.#mustBreak || this.#owned.get(partition)!.unhandled.size === 0;
      check(isDone, () => `${name} lost partition ${partition} with a record in flight`);
    }
  }

  async #handle({ partition, offset, nextOffset, cursor, records }: Delivery, isInLoop = true): Promise<boolean> {
    const { random, check } = this.#world;
    const { name, saving, isLast } = this.plan;
    const ownership = this.#owned.get(partition)!;
    const { track } = ownership;
    const signal = this.#subscription.signalOf(partition);
    const mayGet = !this.#pauses.has(partition) && !this.#notReady.has(partition) && !signal.aborted;
    check(mayGet, () => `${name} got ${partition}/${offset} at the wrong time`);
    for (const record of records) track.receive(record);
    ownership.unhandled.add(offset);
    if (cursor !== undefined) this.#cursors.set(partition, { cursor, offset: nextOffset });
    await this.#work();
    if (isInLoop && this.#mustBreak) return false;
    if (!signal.aborted && (isLast || random.chance(records.length > 1 ? 0.7 : 0.2))) {
      if (saving === 'positions') await this.#save(ownership, nextOffset);
      if (saving === 'handled') await this.#save();
    }
    if (signal.aborted) return true;
    for (const record of records) track.handled.add(record.offset);
    ownership.unhandled.delete(offset);
    return true;
  }

  /** Saves one position, or those of all handled records. */
  async #save(only?: Ownership, next?: number): Promise<void> {
    const group = this.#group;
    const owned = only === undefined ? [...group.owners.values()].filter(({ owner }) => owner === this) : [only];
    const positionOf = (ownership: Ownership) => (next === undefined ? ownership.position : exactly(next));
    const before = owned.map((each) => ({ each, track: each.track, position: positionOf(each) }));
    const started = owned.filter(({ track }) => track.hasStarted);
    for (const { track, position } of before) group.mayHaveSaved(track.partition, position);
    this.saves.called++;
    group.hasSaveBegun = true;
    try {
      await this.#subscription.save(only && { [only.track.partition]: next! });
    } catch (error) {
      if (!this.isAbrupt) throw error;
      return;
    }
    this.saves.resolved++;
    if (next) group.firstSaveMs = Math.min(group.firstSaveMs, performance.now());
    for (const { each, track, position } of before) {
      if (group.owners.get(track.partition) !== each) continue;
      const isExact = only !== undefined || (started.includes(each) && each.track === track && !this.#isConcurrent);
      if (isExact) group.saved.set(track.partition, { ...hull(position, positionOf(each)), isCertain: true });
      else group.mayHaveSaved(track.partition, each.positions);
    }
  }

  observe(): void {
    for (const partition of this.#subscription.position.keys()) this.#owned.get(partition)!.track.onStarted();
  }

  togglePause(): void {
    const { random, note } = this.#world;
    const partition = random.pick([undefined, ...this.#subscription.partitions]);
    note(`${this.plan.name} ${this.#pauses.toggle(this.#subscription, partition)}`);
  }

  seek(): void {
    const { random, topic, note } = this.#world;
    const partition = random.pick([...this.#subscription.position.keys()]);
    if (partition === undefined || this.#isExactlyOnce) return;
    const stored = random.chance(0.4) ? this.#cursors.get(partition) : undefined;
    const start = stored === undefined ? topic.drawStart(partition) : { offset: stored.offset };
    note(`${this.plan.name} seeks ${stored?.cursor ?? JSON.stringify(start)} in ${partition}`);
    try {
      if (stored === undefined) this.#subscription.seek(start, partition);
      else this.#subscription.seek(stored.cursor);
      this.#owned.get(partition)!.seek(start);
    } catch (error) {
      // It has failed, and its loop has not noticed yet.
      if (!LogError.is(error) || error.code !== 'CLOSED') throw error;
    }
  }

  /** Begins to stop, in one of the ways of the manual. */
  stop(how: (typeof STOPS)[number] = this.#world.random.pick(STOPS)): void {
    const subscription = this.#subscription;
    const ignore = () => undefined;
    this.#world.note(`${this.plan.name} stops: ${how}`);
    this.isStopping = true;
    this.isAbrupt ||= how === 'time limit' || how === 'close' || how === 'crash';
    this.#mustBreak = how === 'break';
    // The loop reports a failure.
    if (how === 'drain client') this.#client.drain().catch(ignore);
    else if (how === 'signal' && this.#options.signal !== undefined) this.#stop.abort();
    else if (how === 'time limit') subscription.drain({ timeoutMs: 20 }).catch(ignore);
    else if (how === 'close') subscription.close().catch(ignore);
    else if (how === 'crash') void this.#client.close();
    else void sleep(how === 'break' ? 400 : 0).then(() => subscription.drain().catch(ignore));
  }
}
