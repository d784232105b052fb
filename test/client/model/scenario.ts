/** One seed: random steps on a topic that a lone reader and a consumer group read, compared with their models. */

import { type Admin, LogError } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { Prng } from '../../../src/tools/crash-lab/prng.ts';
import { Consumer, OUTPUT, SAVING, type Saving } from './consumer.ts';
import { GROUP, GroupModel } from './group-model.ts';
import { LoneReader } from './lone-reader.ts';
import { TOPIC, TopicModel } from './topic-model.ts';
import { sleep, until, type World } from './world.ts';

const STEPS = 40;
const CONSUMERS_MAX = 3;
/** Longer than the interval between saves. */
const SAVED_MS = 1_200;

/** Returns the faults and the history, or nothing if the client has followed the model. */
export async function runSeed(seed: number, drawn: World['drawn']): Promise<string | undefined> {
  const broker = await testBroker();
  const random = new Prng(seed);
  const [history, sinceMs] = [[] as string[], performance.now()];
  const note = (line: string): void => void history.push(`${Math.round(performance.now() - sinceMs)} ${line}`);
  let faults = 0;
  const check: World['check'] = (isRight, fault) => {
    if (!isRight && ++faults <= 3) note(`FAULT: ${fault()}`);
  };
  const topic = new TopicModel(random, broker);
  const world = { random, broker, topic, toBeParked: new Set<string>(), note, check, drawn };
  note(`a ${topic.kind} topic of ${topic.partitions.length}${topic.hasRetention ? ' with retention' : ''}`);
  try {
    await topic.create();
    await broker.client().admin.createTopic({ name: OUTPUT, retention: {} });
    for (let count = random.below(8); count > 0; count--) await topic.append();
    await new Scenario(world, broker).run();
  } catch (error) {
    check(false, () => `${(error as Error).stack}`);
  } finally {
    await broker.stop();
  }
  return faults === 0 ? undefined : history.join('\n');
}

class Scenario {
  readonly #world: World;
  readonly #admin: Admin;
  readonly #group: GroupModel;
  readonly #saving: Saving;
  readonly #hasInstances: boolean;
  readonly #consumers = new Set<Consumer>();
  #reader: LoneReader;
  #started = 0;

  constructor(world: World, broker: TestBroker) {
    this.#world = world;
    this.#admin = broker.client().admin;
    this.#group = new GroupModel(world);
    this.#saving = world.random.pick(['automatic', ...SAVING] as const);
    this.#hasInstances = world.random.chance(0.3);
    this.#reader = new LoneReader(world);
  }

  async run(): Promise<void> {
    const { random, topic, check, toBeParked } = this.#world;
    await this.#reader.started();
    for (let step = 0; step < STEPS; step++) {
      await sleep(random.pick([1, 1, 5, 30, 150]));
      this.#reader.observe();
      for (const consumer of this.#consumers) consumer.observe();
      await this.#step();
    }
    for (const consumer of this.#running()) consumer.stop();
    await this.#reader.finish();
    check(await until(() => this.#consumers.size === 0), () => 'a consumer has not stopped');
    this.#group.checkReport(await this.#report());
    await this.#finishGroup();
    const parked = await topic.parked();
    for (const origin of toBeParked) check(parked.has(origin), () => `${origin} was passed, but not parked`);
  }

  #running(): Consumer[] {
    return [...this.#consumers].filter(({ isStopping }) => !isStopping);
  }

  async #step(): Promise<void> {
    const { random, topic, note } = this.#world;
    const consumer = random.pick(this.#running()) as Consumer | undefined;
    const steps: [weight: number, run: () => unknown][] = [
      [12, () => topic.append().then(() => note(`tails ${topic.partitions.map((each) => each.acknowledged)}`))],
      [topic.kind === 'streams' ? 4 : 0, () => topic.mark().then(() => note('a marker'))],
      [0.7, () => topic.age().then(() => note('two days have passed'))],
      [topic.kind === 'plain' ? 0.3 : 0, () => this.#addPartition()],
      [2, () => this.#reader.seek()],
      [1, () => this.#reader.togglePause()],
      [2, () => this.#restartReader()],
      [consumer === undefined ? 10 : 4, () => this.#consumers.size < CONSUMERS_MAX && this.#start(this.#saving, false)],
      [3, () => consumer?.stop()],
      [1.5, () => consumer?.seek()],
      [1, () => consumer?.togglePause()],
      [1.5, () => consumer?.toggleOther()],
      [1, () => this.#letSave()],
    ];
    let left = random.next() * steps.reduce((sum, [weight]) => sum + weight, 0);
    for (const [weight, run] of steps) {
      left -= weight;
      if (left < 0) return void (await run());
    }
  }

  #start(saving: Saving, isLast: boolean): Consumer {
    const used = [...this.#consumers].map(({ plan }) => plan.instance);
    const instance = this.#hasInstances ? ['a', 'b', 'c'].find((name) => !used.includes(name)) : undefined;
    const name = `c${++this.#started}`;
    const mayCommit = saving === 'automatic' && this.#started % 2 === 1;
    const consumer = new Consumer(this.#world, this.#group, { name, saving, instance, isLast, mayCommit });
    this.#consumers.add(consumer);
    void consumer.ended
      .catch((error) => this.#world.check(false, () => error.stack))
      .then(() => this.#consumers.delete(consumer));
    return consumer;
  }

  async #restartReader(): Promise<void> {
    await this.#reader.close();
    this.#reader = new LoneReader(this.#world, this.#world.random.chance(0.6) ? this.#reader : undefined);
    await this.#reader.started();
  }

  async #addPartition(): Promise<void> {
    const { topic, note } = this.#world;
    const partition = topic.partitions.length;
    note(`partition ${partition} is added`);
    const added = topic.addPartition();
    this.#group.onPartitionAdded(partition);
    this.#reader.onPartitionAdded(partition);
    await added;
  }

  /** Waits for the automatic saves, and checks them. */
  async #letSave(): Promise<void> {
    const owned = [...this.#group.owners.values()].filter(({ owner, track }) => !owner.savesByHand && track.hasStarted);
    const positions = owned.map(({ position }) => position);
    await sleep(SAVED_MS);
    for (const [at, ownership] of owned.entries()) ownership.savedSince(positions[at]!);
    this.#group.checkReport(await this.#report());
  }

  async #report(): ReturnType<Admin['describeGroup']> {
    return await this.#admin.describeGroup(GROUP).catch((error) => {
      if (!LogError.is(error) || error.code !== 'GROUP_NOT_FOUND') throw error;
      return { group: GROUP, kind: 'group', expiresAfterMs: undefined, consumers: [], partitions: [] };
    });
  }

  /** A last consumer handles the rest. Then the group has no lag. */
  async #finishGroup(): Promise<void> {
    const { topic, check } = this.#world;
    // Saves by hand pass a skipped record only with a later one.
    const hasUndecodable = topic.partitions.some(({ entries }) => entries.some((entry) => entry.isUndecodable));
    const consumer = this.#start(this.#saving === 'positions' && !hasUndecodable ? 'positions' : 'automatic', true);
    const lags = async () =>
      (await this.#report()).partitions.filter((row) => row.topic === TOPIC).map((row) => row.lag);
    const isDone = async () =>
      this.#group.owners.size === topic.partitions.length && (await lags()).every((lag) => lag === 0);
    const hasNoLag = await until(isDone);
    const left = await lags();
    check(hasNoLag, () => `the group keeps the lags ${left}`);
    consumer.observe();
    consumer.stop('drain');
    await consumer.ended;
    this.#group.checkReport(await this.#report());
  }
}
