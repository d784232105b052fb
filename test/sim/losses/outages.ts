/**
 * Alternates appends with outages that destroy the ends of logs, and checks after each one:
 *
 * - A node reports exactly the losses that its witness proves. A sole voter serves only after such a loss is accepted.
 * - A topic keeps a prefix of its records, and all of them if one replica is intact. Later records have a higher term.
 * - A new topic gets neither the records nor a witnessed id of a forgotten one, whose files stay.
 */
import type { BrokerApi } from '../../../src/api/index.ts';
import { CATALOG_GROUP } from '../../../src/machines/index.ts';
import { crc32cPortable, decodeRecords, encodeRecordBatch, LogError } from '../../../src/protocol/index.ts';
import { Violation } from '../invariants/view.ts';
import { Cursors } from './cursors.ts';
import { type Damage, destroyEnd, tearEnd } from './damage.ts';
import { Operator } from './operator.ts';
import type { World } from './world.ts';

interface Topic {
  readonly name: string;
  readonly id: number;
  readonly replicas: readonly string[];
  values: string[];
  term: number;
  /** The highest term of a lost record. */
  lostTerm: number;
}

/** Longer than the period of the witness. */
const WITNESSED_MS = 700;

export class Outages {
  acked = 0;
  checks = 0;
  readonly #world: World;
  readonly #operator: Operator;
  readonly #cursors: Cursors;
  /** In the order of their groups, which count from 1. */
  #topics: Topic[] = [];
  #names = 0;
  /** Ids of topics whose creation every witness has recorded. */
  readonly #witnessedIds = new Set<number>();

  constructor(world: World) {
    this.#world = world;
    this.#operator = new Operator(world);
    this.#cursors = new Cursors(world, (what, request) => this.#ask(what, request));
  }

  async run(): Promise<void> {
    const world = this.#world;
    const { cluster, plan, scheduler } = world;
    for (const id of plan.cluster.nodeIds) cluster.boot(id);
    this.#topics.push(await this.#create());
    await this.#work();
    while (scheduler.nowMs < plan.chaosMs) {
      const damages = this.#strike();
      await this.#recover(damages);
      this.#checkReports(damages);
      await this.#work();
    }
  }

  async #work(): Promise<void> {
    const world = this.#world;
    const { random } = world.plan;
    for (let count = random.below(3); count > 0; count -= 1) this.#topics.push(await this.#create());
    for (const topic of this.#topics)
      for (let count = random.below(5); count >= 0; count -= 1) await this.#append(topic);
    for (const topic of this.#topics) await this.#cursors.checkAndSave(topic);
    await world.endCalls();
    if (random.chance(0.3)) return;
    await world.sleep(WITNESSED_MS);
    for (const { id } of this.#topics) this.#witnessedIds.add(id);
  }

  #strike(): Damage[] {
    const world = this.#world;
    const { cluster, plan } = world;
    const { random } = plan;
    const { nodeIds } = plan.cluster;
    const struck = plan.has('partial-outage') && random.chance(0.5) ? [random.pick(nodeIds)] : nodeIds;
    const logs = this.#topics.map((_, at) => at + 1).filter(() => random.chance(0.5));
    if (plan.has('catalog-end') && nodeIds.length <= 2 && random.chance(0.6)) logs.push(CATALOG_GROUP);
    const damages: Damage[] = [];
    for (const id of struck) {
      cluster.restart(id, 'power', random.pick([1, 100, 1_000]));
      const node = cluster.node(id);
      for (const log of logs) {
        // A catalog without its first entry has no members, and cannot be accepted.
        const damage = random.chance(0.8) ? destroyEnd(node, log, log === CATALOG_GROUP ? 1 : 0, random) : undefined;
        if (damage === undefined) tearEnd(node, log);
        else damages.push(damage);
      }
      if (plan.has('interrupt') && random.chance(0.5))
        node.crashIn = { calls: 1 + random.below(400), how: 'power', downMs: 10 };
    }
    world.trace(() => `FAULT on ${struck}: ${JSON.stringify(damages)}`);
    world.reports.length = 0;
    this.#operator.reset();
    return damages;
  }

  async #recover(damages: readonly Damage[]): Promise<void> {
    const world = this.#world;
    const { cluster, plan } = world;
    const { nodeIds } = plan.cluster;
    const mayLose = (log: number, replicas: readonly string[]): boolean =>
      replicas.every((node) => damages.some((damage) => damage.node === node && damage.log === log));
    // This creation races with the recovery.
    const added = await this.#create();
    const { topics } = await this.#ask('the topics', (api) => api.run('listTopics', {}));
    const forgotten = this.#topics.filter(({ name }) => !topics.some((topic) => topic.name === name));
    if (forgotten.length > 0 && !mayLose(CATALOG_GROUP, nodeIds)) throw new Violation(`${forgotten[0]!.name} is lost`);
    this.#topics = this.#topics.filter((topic) => !forgotten.includes(topic));
    for (const [at, topic] of this.#topics.entries()) await this.#checkRecords(topic, mayLose(at + 1, topic.replicas));
    await world.until('healthy nodes', async () => {
      for (const id of nodeIds) cluster.node(id).crashIn = undefined;
      await world.sleep(WITNESSED_MS);
      const isHealthy = nodeIds.every((id) => world.healthOf(id) === 'no damage known');
      await this.#operator.attend();
      return isHealthy || undefined;
    });
    for (const [at, { name, replicas }] of forgotten.entries()) {
      const folder = `${String(this.#topics.length + at + 1).padStart(10, '0')}.forgotten-`;
      const isKept = replicas.every((id) =>
        cluster
          .node(id)
          .disk.files()
          .some((path) => path.includes(folder)),
      );
      if (!isKept) throw new Violation(`the files of the forgotten topic ${name} were not set aside`);
      world.count('topic forgotten');
    }
    this.#topics.push(added);
  }

  #checkReports(damages: readonly Damage[]): void {
    const world = this.#world;
    for (const { node, log, entries } of world.reports) {
      const proven = damages.find((damage) => damage.node === node && damage.log === log)?.proven ?? 0;
      if (entries !== proven)
        throw new Violation(`${node} reports ${entries} lost entries of log ${log}, not ${proven}`);
    }
    // The logs of forgotten topics are never opened. The last topic is the one that was added since the outage.
    for (const { node, log, proven, kept, crashes } of damages.filter((damage) => damage.log < this.#topics.length)) {
      this.checks += 1;
      world.count(proven > 0 ? 'proven loss' : 'unproven loss');
      if (proven > 0 && !world.reports.some((report) => report.node === node && report.log === log))
        throw new Violation(`${node} has lost ${proven} witnessed entries of log ${log} silently`);
      const voters = this.#topics[log - 1]?.replicas ?? world.plan.cluster.nodeIds;
      const state = this.#operator.seen.get(`${node}/${log}`)?.state;
      if ((state === 'stopped') !== (proven > 0 && voters.length === 1))
        throw new Violation(`log ${log} of ${voters} was ${state ?? 'serving'} with ${proven} provably lost entries`);
      const lacking = damages.filter((other) => other.log === log && other.kept < kept + proven);
      const hasRestarted = world.cluster.node(node).crashes.length > crashes;
      if (lacking.length === 2 && state !== 'continued' && !hasRestarted)
        throw new Violation(`${node} does not list log ${log}, whose entries both replicas have lost`);
    }
  }

  async #checkRecords(topic: Topic, mayLose: boolean): Promise<void> {
    const { name } = topic;
    const where = { topic: { name }, partition: 0, bytesMax: 1024 * 1024, waitMs: 0, level: 'linearizable' } as const;
    const values: string[] = [];
    for (let isAtTail = false; !isAtTail;) {
      const start = { kind: 'offset', offset: values.length } as const;
      const { batches } = await this.#ask(`a read of ${name}`, (api) => api.read({ ...where, start }));
      for (const batch of batches) for (const { value } of decodeRecords(batch)) values.push(`${Buffer.from(value)}`);
      isAtTail = batches.length === 0;
    }
    this.checks += 1;
    const expected = mayLose ? topic.values.slice(0, values.length) : topic.values;
    if (`${values}` !== `${expected}`) throw new Violation(`${name} has [${values}] instead of [${expected}]`);
    if (values.length < topic.values.length) topic.lostTerm = topic.term;
    topic.values = values;
  }

  async #create(): Promise<Topic> {
    const { random, cluster } = this.#world.plan;
    this.#names += 1;
    const name = `t${this.#names}`;
    const replicas = Math.min(cluster.nodeIds.length, random.pick([1, 2]));
    const { id, partitions } = await this.#ask(`the creation of ${name}`, (api) =>
      api.run('createTopic', { name, partitions: 1, replicas }).catch((error: unknown) => {
        if (!LogError.is(error) || error.code !== 'TOPIC_EXISTS') throw error;
        return api.run('describeTopic', { topic: name });
      }),
    );
    if (this.#witnessedIds.has(id)) throw new Violation(`${name} has the id of an earlier topic`);
    const topic = { name, id, replicas: partitions[0]!.replicas, values: [], term: 0, lostTerm: 0 };
    await this.#checkRecords(topic, false);
    return topic;
  }

  async #append(topic: Topic): Promise<void> {
    const { name, values } = topic;
    this.acked += 1;
    const value = `${name}.${this.acked}`;
    const producer = { id: this.acked.toString(16).padStart(32, 'f'), epoch: this.acked, sequence: 0 };
    const { baseOffset, term } = await this.#ask(`an append to ${name}`, (api) => {
      const batch = encodeRecordBatch([{ value: Buffer.from(value) }], { nowMs: 1, crc32c: crc32cPortable });
      return api.append({ topic: { name }, partition: 0, batch, producer, redirect: false });
    });
    if (baseOffset !== values.length) throw new Violation(`${value} has offset ${baseOffset}, not ${values.length}`);
    if (term <= topic.lostTerm) throw new Violation(`${value} has the term of a lost record, which hides the fork`);
    values.push(value);
    topic.term = term;
  }

  /** Repeats a request on any node. The operator acts only after it has failed. */
  #ask<T>(what: string, request: (api: BrokerApi) => Promise<T>): Promise<T> {
    const world = this.#world;
    return world.until(what, async () => {
      const result = await world.call(world.plan.random.pick(world.plan.cluster.nodeIds), request);
      if (result === undefined) await this.#operator.attend();
      return result;
    });
  }
}
