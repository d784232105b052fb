/**
 * Consumers of a group park the records that they cannot decode, while they leave, die and stall. No consumer may pass
 * such a record before its copy is committed, and each copy must equal the record that it names as its origin.
 */
import type { GroupSubscription } from '../../../src/client/consumer/subscription.ts';
import { json, utf8 } from '../../../src/client/records/codec.ts';
import { LogError } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { followCommitted, type LoggedRecord } from '../invariants/logged-records.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
import { none, settle, untilOver } from '../queues/settling.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';
import { Members, SESSION_MS, type Work } from './members.ts';

const [TOPIC, PARKED, GROUP] = ['readings', 'readings.parked', 'meters'];
const PARTITIONS = 2;
/** A value with this prefix is not JSON. */
const GARBLED = 'garbled ';

export const MALFORMED_JSON: Workload = {
  name: 'malformed-json',
  chance: 0.04,
  create(context) {
    const oracle = new ParkingOracle(context);
    return { invariants: oracle.invariants, run: (it) => parkRecords(it, context, oracle) };
  },
};

async function parkRecords(it: SimClient, { newClient }: WorkloadContext, oracle: ParkingOracle): Promise<void> {
  const { random, sdk, world } = it;
  await retry(it, [], () => sdk.admin.ensureTopic({ name: TOPIC, partitions: PARTITIONS }));
  await retry(it, [], () => sdk.admin.ensureTopic({ name: PARKED }));
  const workOf = (client: SimClient): Work => consumer(client, oracle);
  const members = new Members({ it, slots: ['meter1', 'meter2'], newClient, workOf });
  members.startAll();
  const disturbed = members.disturbUntilHealed();
  for (let made = 0; made === 0 || !world.isHealed; await it.sleep(random.below(300))) {
    const partition = random.below(PARTITIONS);
    const appends = Array.from({ length: 1 + random.below(5) }, () => {
      made += 1;
      const value = `${random.chance(0.4) ? GARBLED : ''}${made}`;
      return sdk
        .topic(TOPIC, utf8)
        .append({ key: `k${made}`, value, partition })
        .catch(none);
    });
    await Promise.all(appends);
  }
  await disturbed;
  await untilOver(it);
  await settle(it, () => {
    members.startAll();
    return oracle.unfinished();
  });
  await members.drain();
  world.done['record parked'] = oracle.copies;
}

function consumer({ random, sdk }: SimClient, oracle: ParkingOracle): Work {
  let subscription: GroupSubscription<unknown, string> | undefined;
  let isDraining = false;
  const drain = (): void => {
    isDraining = true;
    subscription?.drain().catch(ignore);
  };
  const run = async (): Promise<void> => {
    const options = { group: GROUP, sessionMs: SESSION_MS, saveMs: 50, onUndecodable: { parkIn: PARKED } };
    subscription = sdk.topic(TOPIC, json()).subscribe(options);
    if (isDraining) drain();
    if (random.chance(0.5)) for await (const { partition, offset } of subscription) oracle.handled(partition, offset);
    else
      for await (const { records } of subscription.batches())
        for (const { partition, offset } of records) oracle.handled(partition, offset);
  };
  return { run: () => run().catch(ignore), drain };
}

/** An outage or a lost partition. @throws any other error. */
function ignore(error: unknown): void {
  const isExpected = LogError.is(error) && (error.retriable || error.code === 'CONSUMER_FENCED');
  if (!isExpected) throw error;
}

class ParkingOracle {
  readonly invariants: readonly Invariant[];
  copies = 0;
  readonly #fail: (problem: string) => void;
  /** The committed records, by partition and offset. */
  readonly #records: (LoggedRecord & { isDone: boolean })[][] = Array.from({ length: PARTITIONS }, () => []);

  constructor({ logged, view, fail }: WorkloadContext) {
    this.#fail = (problem) => fail(new Violation(problem));
    const follow = (name: string, onRecord: (partition: number, record: LoggedRecord) => void): Invariant => {
      const partitions = new Map<number, number>();
      const isWanted = (group: number): boolean => {
        for (const { groupId, partition } of view().catalog.topic(name)?.partitions ?? [])
          partitions.set(groupId, partition);
        return partitions.has(group);
      };
      return { committed: followCommitted(logged, isWanted, (group, one) => onRecord(partitions.get(group)!, one)) };
    };
    this.invariants = [
      follow(TOPIC, (partition, record) => this.#records[partition]!.push({ ...record, isDone: false })),
      follow(PARKED, (_, copy) => this.#parked(copy)),
    ];
  }

  handled(partition: number, offset: number): void {
    const records = this.#records[partition]!;
    const passed = records.slice(0, offset + 1).find(({ value, isDone }) => value.startsWith(GARBLED) && !isDone);
    if (passed !== undefined)
      this.#fail(`a consumer got ${TOPIC}/${partition} at ${offset}, but ${passed.offset} has no committed copy`);
    records[offset]!.isDone = true;
  }

  /** Names a record that was neither handled nor parked. */
  unfinished(): string | undefined {
    const left = this.#records.flat().find(({ isDone }) => !isDone);
    return left && `the record "${left.value}" of ${TOPIC} was neither handled nor parked`;
  }

  #parked({ key, value, headers }: LoggedRecord): void {
    const header = headers.find((each) => each.key === 'logdrive-parked');
    const origin = header === undefined ? '{}' : Buffer.from(header.value).toString();
    const { topic, group, partition, offset } = JSON.parse(origin);
    const record = topic === TOPIC && group === GROUP ? this.#records[partition]?.[offset] : undefined;
    if (record?.value !== value || record.key !== key || !value.startsWith(GARBLED))
      this.#fail(`the parked record "${value}" is not a copy of an undecodable record at ${origin}`);
    else record.isDone = true;
    this.copies += 1;
  }
}
