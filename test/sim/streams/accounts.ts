/**
 * Clients fold two accounts from their snapshots, and append a transfer to both with `ifVersions`. Now and then they
 * delete an account, or read its last records.
 *
 * - The records of a transfer are committed together and at most once, and only if both accounts have their versions.
 * - An acknowledged transfer is committed, and a refused one is not.
 * - A fold has exactly the records of its account up to its version, and includes what was acknowledged before it.
 * - The last records are consecutive records of the account.
 */
import { json } from '../../../src/client/records/codec.ts';
import type { Folded, Stream, StreamVersion } from '../../../src/client/stream/stream.ts';
import { MARKS } from '../../../src/partition/streams/index-range.ts';
import { failure, isRefusal, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { followCommitted, type LoggedRecord } from '../invariants/logged-records.ts';
import { Violation } from '../invariants/view.ts';
import { listOf } from '../queues/settling.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';

const TOPIC = 'several-streams';
const ACCOUNTS = ['ledger 0', 'ledger 1', 'ledger 2', 'ledger 3'];
const CLIENTS = ['a', 'b', 'c'];
const LAST = 3;

interface Entry {
  readonly transfer: number;
  /** The version that the client has required of this account. */
  readonly version: StreamVersion;
}

type Snapshots = Map<string, Folded<number[]>>;

export const SEVERAL_STREAMS: Workload = {
  name: 'several-streams',
  chance: 0.1,
  create: (context) => {
    const accounts = new Accounts(context);
    const committed = followCommitted(
      context.logged,
      () => true,
      (_, record) => accounts.follow(record),
    );
    return {
      invariants: [{ committed }],
      prepare: (it) => retry(it, [], () => it.sdk.admin.ensureTopic({ name: TOPIC, streams: true })),
      run: () => accounts.run(),
      check: () => accounts.check(),
    };
  },
};

class Accounts {
  readonly #context: WorkloadContext;
  /** All folds share this state, and all commands change their states in place. */
  readonly #initial: number[] = [];
  readonly #outcomes: ('acked' | 'refused' | undefined)[] = [];
  /** The offsets of the committed records of each transfer. */
  readonly #offsets = new Map<number, number[]>();
  readonly #versions = new Map<string, StreamVersion>();
  /** The transfers of an account up to each of its records, by the record's offset. */
  readonly #histories = new Map<number, readonly number[]>();
  /** The highest acknowledged offset of each account. */
  readonly #acked = new Map<string, number>();
  /** Comparisons that wait until the oracle has seen all commits. */
  readonly #checks: (() => void)[] = [];

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  follow({ key = '', offset, value, mark }: LoggedRecord): void {
    if (!ACCOUNTS.includes(key)) return;
    const actual = this.#versions.get(key) ?? 'new';
    this.#versions.set(key, mark === MARKS.delete ? 'new' : offset);
    if (mark === MARKS.delete) return;
    const { transfer, version } = JSON.parse(value) as Entry;
    if (version !== actual) {
      throw new Violation(`transfer ${transfer} required version ${version} of "${key}", which had ${actual}`);
    }
    this.#offsets.set(transfer, [...(this.#offsets.get(transfer) ?? []), offset]);
    this.#histories.set(offset, [...this.#historyAt(actual), transfer]);
  }

  async run(): Promise<void> {
    await Promise.all(CLIENTS.map((name) => this.#work(this.#context.newClient(`teller-${name}`))));
  }

  check(): void {
    for (const [transfer, outcome] of this.#outcomes.entries()) {
      const offsets = this.#offsets.get(transfer) ?? [];
      const isWhole = offsets.length === 2 && offsets[1] === offsets[0]! + 1;
      if (offsets.length === 0 ? outcome !== 'acked' : isWhole && outcome !== 'refused') continue;
      throw new Violation(`transfer ${transfer} was ${outcome ?? 'in doubt'}, and is at the offsets [${offsets}]`);
    }
    for (const check of this.#checks) check();
  }

  async #work(it: SimClient): Promise<void> {
    const { world, random, sdk } = it;
    const snapshots: Snapshots = new Map();
    while (!world.isOver) {
      await it.sleep(random.below(150));
      it.countOperation();
      const name = random.pick(ACCOUNTS);
      const other = random.pick(ACCOUNTS.filter((each) => each !== name));
      const account = sdk.topic(TOPIC, json<Entry>()).stream(name);
      try {
        if (random.chance(0.05)) await account.delete();
        else if (random.chance(0.1)) await this.#readLast(account);
        else await this.#transfer(it, [name, other], snapshots);
      } catch (error) {
        failure(error);
      }
    }
    await sdk.close();
  }

  async #transfer({ sdk, world }: SimClient, names: readonly string[], snapshots: Snapshots): Promise<void> {
    const topic = sdk.topic(TOPIC, json<Entry>());
    const ifVersions: Record<string, string> = {};
    for (const name of names) await this.#fold(topic.stream(name), snapshots);
    const folds = names.map((name) => snapshots.get(name)!);
    const transfer = this.#outcomes.push(undefined) - 1;
    const records = names.map((key, at) => {
      const { state, version, etag } = folds[at]!;
      // The snapshot must not count this transfer, which may be refused.
      state.push(transfer);
      ifVersions[key] = etag;
      return { key, value: { transfer, version } };
    });
    try {
      const { offset } = await topic.appendBatch(records, { ifVersions });
      this.#outcomes[transfer] = 'acked';
      world.done['several streams'] = (world.done['several streams'] ?? 0) + 1;
      if (offset === undefined) return;
      for (const [at, name] of names.entries())
        this.#acked.set(name, Math.max(this.#acked.get(name) ?? 0, offset + at));
    } catch (error) {
      if (isRefusal(error)) this.#outcomes[transfer] = 'refused';
    }
  }

  async #fold(account: Stream<Entry>, snapshots: Snapshots): Promise<void> {
    const { name } = account;
    const acked = this.#acked.get(name) ?? 0;
    const step = (all: number[], { transfer }: Entry): number[] => {
      all.push(transfer);
      return all;
    };
    const folded = await account.fold(step, this.#initial, { from: snapshots.get(name) });
    snapshots.set(name, folded);
    const { version } = folded;
    const state = [...folded.state];
    if (version !== 'new' && version < acked)
      throw new Violation(`a fold of "${name}" ends at ${version}, before ${acked}`);
    this.#checks.push(() => {
      if (`${state}` === `${this.#historyAt(version)}`) return;
      throw new Violation(
        `a fold of "${name}" has [${state}] at version ${version}, not [${this.#historyAt(version)}]`,
      );
    });
  }

  async #readLast(account: Stream<Entry>): Promise<void> {
    const records = await listOf(account.read({ last: LAST, follow: false }));
    const transfers = records.map(({ value }) => value.transfer);
    this.#checks.push(() => {
      const expected = this.#historyAt(records.at(-1)?.offset ?? 'new').slice(-LAST);
      if (`${transfers}` === `${expected}`) return;
      throw new Violation(`the last records of "${account.name}" are [${transfers}], not [${expected}]`);
    });
  }

  #historyAt(version: StreamVersion): readonly number[] {
    return version === 'new' ? [] : (this.#histories.get(version) ?? []);
  }
}
