/**
 * Two processes project a growing topic into a database that is slow, breaks connections, loses answers to COMMIT, and
 * fails over to lagging copies. A schema tool drops the cursors until a restore. Handlers exceed their time limit, and
 * catch errors that abort the transaction. Writers wait for their own records, and for the whole topic.
 *
 * - After each commit, the table has no record twice, and has each partition and each key in order.
 * - In the end, it has every acknowledged record, and a process has stopped only because its cursors were dropped.
 * - whenHandled() resolves only for records that the database has committed, although a failover may lose them again.
 */
import { json } from '../../../src/client/records/codec.ts';
import { ModelDatabase, type ModelTransaction } from '../../support/model-database.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Members, SESSION_MS, type Work } from '../groups/members.ts';
import { none, settle } from '../queues/settling.ts';
import { Anomalies } from '../workloads/anomalies.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';

const TOPIC = 'bookings';
const GROUP = 'bookings_v1';
const WRITERS = ['booker1', 'booker2'];
const KEYS_PER_WRITER = 4;

interface Row {
  readonly partition: number;
  readonly offset: number;
  readonly value: number;
}

export const PROJECTIONS: Workload = {
  name: 'projections',
  chance: 0.08,
  create: (context) => {
    const bookings = new Bookings(context);
    return {
      prepare: (it) => retry(it, [], () => it.sdk.admin.ensureTopic({ name: TOPIC })),
      run: (it) => bookings.run(it),
      check: () => bookings.check(),
    };
  },
};

class Bookings {
  readonly #context: WorkloadContext;
  readonly #anomalies = new Anomalies('projections');
  readonly #database = new ModelDatabase<Row>();
  /** The key of each acknowledged value. The values of one key are sent in ascending order, one at a time. */
  readonly #acked = new Map<number, string>();
  readonly #everCommitted = new Set<number>();
  #sent = 0;
  #hasSetup = false;
  /** The number of times that the cursors were dropped or restored. It is odd while they are gone. */
  #cursorChanges = 0;

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  async run(it: SimClient): Promise<void> {
    this.#hasSetup = it.random.chance(0.5);
    const members = new Members({
      it,
      slots: ['projector1', 'projector2'],
      newClient: (name) => this.#context.newClient(name),
      workOf: (client) => this.#project(client),
    });
    members.startAll();
    const writing = WRITERS.map((name) => this.#write(this.#context.newClient(name), name));
    await Promise.all([...writing, this.#grow(it), this.#failOver(it), members.disturbUntilHealed()]);
    await settle(it, () => {
      this.check();
      members.startAll();
      const stored = new Set(this.#database.rows.map(({ value }) => value));
      const lacking = this.#acked.keys().find((value) => !stored.has(value));
      return lacking === undefined ? undefined : `the projection lacks the booking ${lacking}`;
    });
    await members.drain();
  }

  check(): void {
    this.#anomalies.check();
  }

  async #write(it: SimClient, name: string): Promise<void> {
    const { world, random, sdk } = it;
    for (; !world.isOver; await it.sleep(random.below(200))) {
      const key = `${name} ${random.below(KEYS_PER_WRITER)}`;
      const value = this.#sent++;
      it.countOperation();
      const ack = await sdk.topic(TOPIC, json<number>()).append({ key, value }).catch(none);
      if (ack === undefined) continue;
      this.#acked.set(value, key);
      if (random.chance(0.1)) await this.#expectHandled(it, { topic: TOPIC }, [...this.#acked.keys()]);
      else if (random.chance(0.4)) await this.#expectHandled(it, ack.token, [value]);
    }
    await sdk.close();
  }

  async #expectHandled(it: SimClient, target: string | undefined | { topic: string }, values: number[]): Promise<void> {
    const waiting = it.sdk.admin.whenHandled(GROUP, target, { timeoutMs: it.random.below(500) });
    if (!(await waiting.then(() => true, none))) return;
    it.count('write awaited');
    const early = values.find((value) => !this.#everCommitted.has(value));
    if (early !== undefined) this.#anomalies.add('early', `whenHandled() resolved before booking ${early} was stored`);
  }

  async #grow(it: SimClient): Promise<void> {
    for (const partitions of [2, 4]) {
      await it.sleep(it.random.below(2_000));
      await retry(it, [], () => it.sdk.admin.setPartitions(TOPIC, partitions));
    }
  }

  async #failOver(it: SimClient): Promise<void> {
    for (await it.sleep(it.random.below(2_000)); !it.world.isHealed; await it.sleep(it.random.below(3_000))) {
      if (this.#database.rows.length > 0 && it.random.chance(0.3)) await this.#dropCursors(it);
      // Without a setup, a projection refuses a database that has lost even its start.
      const lostMax = this.#hasSetup ? this.#database.commits : this.#database.commitsSinceStart;
      this.#database.failOver(Math.min(it.random.pick([1, 3, 10, 30]), lostMax));
      it.count('database failed over');
    }
  }

  async #dropCursors(it: SimClient): Promise<void> {
    const { commits } = this.#database;
    this.#database.dropCursors();
    this.#cursorChanges += 1;
    await it.sleep(it.random.pick([500, 6_000]));
    this.#database.failOver(this.#database.commits - commits);
    this.#cursorChanges += 1;
  }

  #project(it: SimClient): Work {
    const database = this.#database.connect({
      async step(kind) {
        await it.sleep(it.random.below(5));
        if (!it.world.isHealed && it.random.chance(0.03)) throw new Error(`the connection broke before the ${kind}`);
      },
      onCommit: (rows) => this.#onCommit(rows),
    });
    const batches = {
      concurrency: it.random.pick([1, 4]),
      maxRecords: it.random.pick([1, 5, 1_000]),
      // A transaction may outlast the session of its process.
      timeoutMs: it.random.pick([100, 30_000]),
      ...(this.#hasSetup && {
        setup: (transaction: ModelTransaction<Row>) => database.query(transaction, 'CREATE TABLE bookings (value)'),
      }),
    };
    let drain: (() => unknown) | undefined;
    let isDrained = false;
    return {
      run: async () => {
        if (isDrained) return;
        const changes = this.#cursorChanges;
        const projection = it.sdk
          .topic(TOPIC, json<number>())
          .project({ group: GROUP, database, sessionMs: SESSION_MS, ...batches }, async (records, transaction) => {
            await it.sleep(records.length * it.random.below(20));
            if (!it.world.isHealed && it.random.chance(0.03)) transaction.isAborted = true;
            for (const { partition, offset, value } of records)
              transaction.rows.push({ partition, offset, value: value! });
          });
        drain = () => projection.drain().catch(none);
        await projection.done.catch((error) => {
          const hasMetDrop = changes % 2 === 1 || changes < this.#cursorChanges;
          if (hasMetDrop && error.code === 'INVALID') return;
          if (!isDrained) this.#anomalies.add('stopped', `a process ended with ${error}`);
        });
      },
      drain: () => {
        isDrained = true;
        drain?.();
      },
    };
  }

  #onCommit(added: readonly Row[]): void {
    if (added.length === 0) return;
    for (const { value } of added) this.#everCommitted.add(value);
    const offsets = new Map<number, number>();
    const values = new Map<string, number>();
    for (const { partition, offset, value } of this.#database.rows) {
      const before = offsets.get(partition) ?? -1;
      if (before >= offset) this.#anomalies.add('repeated', `partition ${partition} has ${offset} after ${before}`);
      offsets.set(partition, offset);
      const key = this.#acked.get(value);
      if (key === undefined) continue;
      if ((values.get(key) ?? -1) > value) this.#anomalies.add('reordered', `${key} has ${value} too late`);
      values.set(key, value);
    }
  }
}
