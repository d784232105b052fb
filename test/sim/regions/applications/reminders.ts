/**
 * Delayed records and an outbox (P22, P23), checked by the oracle of the `delayed` workload. Near reminders become due
 * within the run. Far ones wait through all moves, and are canceled by the ids that they got in any region.
 */
import type { Outbox } from '../../../../src/client/outbox/outbox.ts';
import { utf8 } from '../../../../src/client/records/codec.ts';
import { decodeRecords } from '../../../../src/protocol/index.ts';
import type { SimClient } from '../../clients/client-world.ts';
import type { Arrival } from '../../delayed/arrivals.ts';
import { type DelayedCall, DelayedOracle } from '../../delayed/delayed-oracle.ts';
import { none } from '../../queues/settling.ts';
import { HOUR_MS } from '../../workloads/skip-time.ts';
import type { TopicRules } from '../lineage.ts';
import type { Stranded } from '../stranded.ts';
import { type Application, type ApplicationContext, type Fork, repeat } from './application.ts';

const TOPIC = 'reminders';
const NEAR_MS_MAX = 3_000;
/** Steady reminders outlast the next move, and usually the failback after it. */
const STEADY = { count: 60, everyMs: 200 } as const;
/** No process checks the transactions of this outbox. */
const UNCHECKED_OUTBOX = 'unchecked';

export class Reminders implements Application {
  readonly topics: readonly TopicRules[] = [{ name: TOPIC, isFedByNodes: true }];
  readonly #context: ApplicationContext;
  readonly #oracle: DelayedOracle;
  /** All calls, by the value of their record. */
  readonly #calls = new Map<string, DelayedCall>();
  readonly #ids = new Set<string>();
  readonly #arrivals = new Map<string, readonly Arrival[]>();
  /** The values that had arrived and then were no longer listed. They never come again. */
  readonly #delivered = new Set<string>();
  /** By value: how many arrivals the moves explain. Absent: one. */
  readonly #allowed = new Map<string, number>();
  /** The calls that were acknowledged since the last move. */
  readonly #recent: DelayedCall[] = [];
  #isProducing = false;
  /** A switch that demotes the source must keep whatever the source acknowledges meanwhile. */
  #isSwitching = false;
  /** The id of the topic in the active region, if a prepared record for it has no verdict. */
  #undecidedIn: number | undefined;
  #left: { readonly calls: readonly DelayedCall[]; readonly stranded: Stranded } | undefined;

  constructor(context: ApplicationContext) {
    const { anomalies, scheduler } = context.world;
    this.#context = context;
    const arrivals = { of: (value: string) => this.#arrivals.get(value)?.[0], expect: () => undefined };
    const targets = { growing: '', partitions: 1, watch: () => (record: { value: string }) => isFar(record.value) };
    this.#oracle = new DelayedOracle(arrivals, targets, anomalies, scheduler, []);
  }

  async setUp({ sdk }: SimClient): Promise<void> {
    await sdk.admin.ensureTopic({ name: TOPIC });
  }

  async work(it: SimClient): Promise<void> {
    const outbox = it.sdk.outbox('shop', { check: () => 'commit', checkAfterMs: 400 });
    this.#isProducing = true;
    await Promise.all([
      this.#leaveUndecided(it).catch(none),
      this.#context.world.plan.has('steady') && this.#setSteady(it),
      repeat(it, 200, () => this.#set(it)),
      repeat(it, 500, () => this.#cancel(it)),
      repeat(it, 800, () => this.#commit(outbox)),
      repeat(it, 1_000, () => this.#watch(it)),
    ]);
    this.#isProducing = false;
    await this.#watch(it);
  }

  async duringSwitch(it: SimClient): Promise<void> {
    const outbox = it.sdk.outbox('shop', { check: () => 'commit', checkAfterMs: 400 });
    this.#undecidedIn = undefined;
    this.#isSwitching = true;
    const writes = [
      () => this.#set(it, 'far'),
      () => this.#set(it, 'near', it.random.below(300)),
      () => this.#append(it),
      () => this.#prepare(outbox),
    ];
    const isForgotten = this.#context.world.plan.has('forgotten');
    const chosen = isForgotten ? [it.random.pick(writes), it.random.pick(writes)] : [];
    await Promise.all([
      repeat(it, 400, () => rollBack(it).catch(none)),
      ...chosen.map((write) => repeat(it, 150, write)),
    ]);
  }

  moved({ attempts, isSwitch, stranded }: Fork): void {
    if (this.#undecidedIn !== undefined) stranded.addPrepared(TOPIC, this.#undecidedIn);
    [this.#undecidedIn, this.#isSwitching] = [undefined, false];
    this.#collect();
    for (const value of isSwitch === true ? [] : this.#calls.keys()) {
      // Each attempt of a promotion may send a record that is due.
      const allowed = (this.#arrivals.get(value)?.length ?? 0) + attempts;
      if (!this.#delivered.has(value)) this.#allowed.set(value, Math.max(allowed, this.#allowed.get(value) ?? 0));
    }
    this.#left = { calls: this.#recent.splice(0), stranded };
  }

  async check(it: SimClient): Promise<void> {
    const { anomalies } = this.#context.world;
    const listed = await list(it);
    for (const [value, { id, outcome, canceled }] of this.#calls) {
      if (!isFar(value)) continue;
      const ids = listed.get(value) ?? [];
      if (ids.length > 1) anomalies.add('duplicate', `${value} waits as ${ids}`);
      if (ids.length > 0 && canceled === 'yes') anomalies.add('canceled-record', `${value} waits again`);
      if (ids.length > 0 && id !== undefined && ids[0] !== id)
        anomalies.add('id-changed', `${value} had the id ${id}, and now has ${ids}`);
      if (ids.length === 0 && outcome === 'accepted' && canceled === 'no')
        anomalies.add('lost-record', `${value} (${id}) was accepted before the recovery point, and does not wait`);
    }
    const { calls, stranded } = this.#left!;
    for (const { records, canceled } of calls) {
      const { value } = records[0]!;
      if (isFar(value) && canceled === 'no' && !listed.has(value)) stranded.addDelayed(TOPIC, value);
    }
  }

  remaining(): string | undefined {
    if (this.#isProducing) return 'reminders are still being set';
    this.#collect();
    const [call] = this.#oracle.missing();
    return call && `${call.records[0]!.value} (${call.id}) has not arrived`;
  }

  checkAtEnd(): void {
    const { world } = this.#context;
    this.#collect();
    this.#oracle.checkAtEnd(world.nowMs);
    for (const [value, arrivals] of this.#arrivals) {
      if (arrivals.length > (this.#allowed.get(value) ?? 1))
        world.anomalies.add('duplicate', `${value} is at the offsets ${arrivals.map(({ offset }) => offset)}`);
    }
  }

  /** Finds the arrivals in the surviving history. */
  #collect(): void {
    this.#arrivals.clear();
    for (const call of this.#calls.values()) delete call.arrivedMs;
    for (const { value, partition, offset, atMs } of this.#context.lineage.recordsOf(TOPIC)) {
      this.#arrivals.set(value, [...(this.#arrivals.get(value) ?? []), { topic: TOPIC, partition, offset }]);
      const call = this.#calls.get(value);
      if (call === undefined) this.#context.world.anomalies.add('foreign-record', `nobody has sent "${value}"`);
      else call.arrivedMs ??= atMs;
    }
  }

  #begin(kind: 'near' | 'far' | 'committed' | 'appended'): DelayedCall {
    const value = `${kind} reminder ${this.#calls.size}`;
    const call = this.#oracle.begin([{ topic: TOPIC, key: undefined, value }], 0);
    this.#calls.set(value, call);
    return call;
  }

  #accepted(call: DelayedCall, id: string, dueMs: number): void {
    const { journal, anomalies } = this.#context.world;
    if (this.#ids.has(id))
      anomalies.add('id-collision', `${call.records[0]!.value} has the id ${id} of another record`);
    this.#ids.add(id);
    this.#oracle.accepted(call, id, dueMs);
    this.#recent.push(call);
    if (this.#isSwitching) {
      this.#context.world.count('written during a switch');
      return;
    }
    journal.note(() => {
      call.outcome = 'unknown';
    });
  }

  async #setSteady(it: SimClient): Promise<void> {
    await Promise.all(Array.from({ length: STEADY.count }, (_, at) => this.#set(it, 'near', at * STEADY.everyMs)));
  }

  async #append({ sdk }: SimClient): Promise<void> {
    const call = this.#begin('appended');
    const { value } = call.records[0]!;
    if ((await sdk.topic(TOPIC, utf8).append({ value }).catch(none)) !== undefined) this.#accepted(call, value, 0);
  }

  /** The check of the outbox commits the record. */
  async #prepare(outbox: Outbox): Promise<void> {
    const call = this.#begin('committed');
    const prepared = await outbox.prepare(call.records).catch(none);
    if (prepared !== undefined) this.#accepted(call, prepared.id, 0);
  }

  async #leaveUndecided({ sdk: { admin } }: SimClient): Promise<void> {
    const { id } = await admin.run('describeTopic', { topic: TOPIC, linearizable: true });
    await admin.run('prepare', { outbox: UNCHECKED_OUTBOX, records: [{ topic: TOPIC, value: 'undecided' }] });
    this.#undecidedIn = id;
  }

  async #set({ random, sdk }: SimClient, kind?: 'near' | 'far', nearMs?: number): Promise<void> {
    const call = this.#begin(kind ?? random.pick(['near', 'far']));
    const { value } = call.records[0]!;
    const afterMs = isFar(value) ? HOUR_MS : (nearMs ?? random.below(NEAR_MS_MAX));
    const later = await sdk.topic(TOPIC, utf8).appendLater({ value }, { afterMs }).catch(none);
    if (later !== undefined) this.#accepted(call, later.id, later.dueMs);
  }

  async #commit(outbox: Outbox): Promise<void> {
    const call = this.#begin('committed');
    const prepared = await outbox.prepare(call.records).catch(none);
    if ((await prepared?.commit().catch(none)) !== undefined) this.#accepted(call, prepared!.id, 0);
  }

  async #cancel(it: SimClient): Promise<void> {
    const { journal, anomalies } = this.#context.world;
    const candidates = [...this.#calls].filter(
      ([value, call]) =>
        call.id !== undefined &&
        call.canceled !== 'yes' &&
        (isFar(value) || (value.startsWith('near') && this.#recent.slice(-5).includes(call))),
    );
    if (candidates.length === 0) return;
    const [value, call] = it.random.pick(candidates);
    const isWaiting = isFar(value) && call.outcome === 'accepted' && call.canceled === 'no';
    const isCanceled = await this.#oracle.cancel(call, () => it.sdk.admin.cancelLater(TOPIC, call.id!).catch(none));
    if (isCanceled === false && isWaiting) anomalies.add('id-changed', `${call.id} no longer cancels ${value}`);
    if (isCanceled !== true) return;
    it.count('delayed record canceled');
    journal.note(() => {
      call.canceled = 'maybe';
    });
  }

  async #watch(it: SimClient): Promise<void> {
    this.#collect();
    const arrived = [...this.#arrivals.keys()].filter((value) => !this.#delivered.has(value));
    const listed = await list(it).catch(none);
    for (const value of arrived) {
      if (listed === undefined || listed.has(value)) continue;
      this.#delivered.add(value);
      this.#context.world.journal.note(() => this.#delivered.delete(value));
    }
  }
}

function isFar(value: string): boolean {
  return value.startsWith('far');
}

/** The operator decides the transactions that a switch would wait for in vain. */
async function rollBack({ sdk: { admin } }: SimClient): Promise<void> {
  const { prepared } = await admin.run('listPrepared', { outbox: UNCHECKED_OUTBOX });
  for (const { outbox, id } of prepared) await admin.run('decide', { outbox, id, verdict: 'rollback' });
}

/** The ids under which each value waits. */
async function list({ sdk }: SimClient): Promise<ReadonlyMap<string, readonly string[]>> {
  const listed = new Map<string, readonly string[]>();
  for await (const { id, batch } of sdk.admin.listLater(TOPIC, { batches: true })) {
    const value = Buffer.from(decodeRecords(Buffer.from(batch!, 'base64'))[0]!.value).toString();
    listed.set(value, [...(listed.get(value) ?? []), id]);
  }
  return listed;
}
