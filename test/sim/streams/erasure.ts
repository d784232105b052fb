/**
 * Clients give a customer's stream delayed and prepared records, and then delete it until that is acknowledged: with
 * delete(), with a version, or with a marker of their own. Each name is used once.
 *
 * - No record that was acknowledged before the deletion began is committed after the stream's first deletion marker.
 * - A deletion that failed midway can be finished by the same call.
 */

import { utf8 } from '../../../src/client/records/codec.ts';
import type { StreamAck } from '../../../src/client/stream/stream.ts';
import { MARKS } from '../../../src/partition/streams/index-range.ts';
import { LogError, MARKER_HEADER } from '../../../src/protocol/index.ts';
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { followCommitted, type LoggedRecord } from '../invariants/logged-records.ts';
import { Violation } from '../invariants/view.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';

const TOPIC = 'erased-customers';
const CLIENTS = ['a', 'b', 'c'];
const DELAY_MS_MAX = 1_500;
const WAYS = ['any version', 'one version', 'own marker'] as const;

export const ERASURE: Workload = {
  name: 'erasure',
  chance: 0.1,
  create: (context) => {
    const customers = new Customers(context);
    const committed = followCommitted(
      context.logged,
      () => true,
      (_, record) => customers.follow(record),
    );
    return {
      invariants: [{ committed }],
      prepare: (it) => retry(it, [], () => it.sdk.admin.ensureTopic({ name: TOPIC, partitions: 2, streams: true })),
      run: () => customers.run(),
      check: () => customers.check(),
    };
  },
};

class Customers {
  readonly #context: WorkloadContext;
  /** The offset of the first deletion of each stream. */
  readonly #deletions = new Map<string, number>();
  /** The values that were acknowledged before their stream's deletion began. */
  readonly #accepted = new Set<string>();
  /** The offset of the last committed record of each stream, not counting markers. */
  readonly #lastValues = new Map<string, number>();
  /** The streams whose conditional deletion failed with a conflict, and the versions that it wanted. */
  readonly #conflicts = new Map<string, number>();

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  follow({ key = '', offset, value, mark }: LoggedRecord): void {
    if (!key.startsWith(TOPIC)) return;
    const deletion = this.#deletions.get(key);
    if (mark === MARKS.delete) this.#deletions.set(key, deletion ?? offset);
    if (value === '') return;
    this.#lastValues.set(key, offset);
    if (deletion === undefined || !this.#accepted.has(value)) return;
    throw new Violation(
      `"${value}" was waiting when its stream was deleted at ${deletion}, and revives it at ${offset}`,
    );
  }

  async run(): Promise<void> {
    await Promise.all(CLIENTS.map((name) => this.#work(this.#context.newClient(`eraser-${name}`), name)));
  }

  check(): void {
    for (const [name, version] of this.#conflicts) {
      if (this.#lastValues.get(name)! > version) continue;
      throw new Violation(`the deletion of "${name}" had a conflict, although no record follows version ${version}`);
    }
  }

  async #work(it: SimClient, client: string): Promise<void> {
    const { world, random, sdk } = it;
    for (let count = 0; !world.isOver; count += 1) {
      const name = `${TOPIC} ${client}${count}`;
      const stream = sdk.topic(TOPIC, utf8).stream(name);
      it.countOperation();
      const first = await orUndefined(stream.append(`${name} registered`));
      const timers = Array.from({ length: random.below(4) }, async (_, at) => {
        const value = `${name} timer ${at}`;
        const later = await orUndefined(stream.appendLater(value, { afterMs: random.below(DELAY_MS_MAX) }));
        if (later !== undefined) this.#accepted.add(value);
      });
      await Promise.all(timers);
      const { decided } = random.chance(0.3) ? await this.#prepare(it, name) : { decided: undefined };
      await it.sleep(random.below(200));
      await this.#delete(it, name, first);
      await decided;
      world.done['stream erased'] = (world.done['stream erased'] ?? 0) + 1;
    }
    // The last timers get their chance to revive a stream.
    await it.sleep(DELAY_MS_MAX);
    await sdk.close();
  }

  /** Prepares a record, and commits it in the background. */
  async #prepare(it: SimClient, key: string): Promise<{ readonly decided: Promise<void> }> {
    const transaction = { outbox: TOPIC, id: key.replace(' ', '-') };
    const value = `${key} ordered`;
    await retry(it, [], () => it.sdk.admin.run('prepare', { ...transaction, records: [{ topic: TOPIC, key, value }] }));
    this.#accepted.add(value);
    const commit = (): Promise<unknown> => it.sdk.admin.run('decide', { ...transaction, verdict: 'commit' });
    return { decided: it.sleep(it.random.below(600)).then(() => retry(it, [], commit)) };
  }

  async #delete(it: SimClient, name: string, first: StreamAck | undefined): Promise<void> {
    const { offset: version, etag } = first ?? {};
    const stream = it.sdk.topic(TOPIC, utf8).stream(name);
    const way = it.random.pick(WAYS);
    if (way === 'one version' && version !== undefined) {
      await retry(it, ['NOT_FOUND', 'VERSION_CONFLICT'], () =>
        stream.delete({ ifVersion: etag }).catch((error: unknown) => {
          if (LogError.is(error) && error.code === 'VERSION_CONFLICT') this.#conflicts.set(name, version);
          throw error;
        }),
      );
    }
    const headers = { [MARKER_HEADER]: 'delete' };
    await retry(it, ['NOT_FOUND'], () => (way === 'own marker' ? stream.append('', { headers }) : stream.delete()));
  }
}
