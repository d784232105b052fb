/**
 * Checks the committed log of a topic whose leaders reclaim it.
 *
 * - A relocation that hides a stream has copied each of its values once and in order, or the last one of a schedule.
 * - The log start passes no record of a stream that is needed.
 */
import { LAST_COPY_HEADER } from '../../../src/features/streams/relocation.ts';
import { MARKS } from '../../../src/partition/streams/index-range.ts';
import { RELOCATED_HEADER, SCHEDULES_TOPIC } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { followCommitted, type LoggedRecord } from '../invariants/logged-records.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
import { none } from '../queues/settling.ts';
import type { WorkloadContext } from '../workloads/workload.ts';

interface StreamModel {
  readonly group: number;
  values: LoggedRecord[];
  /** The copies of relocations that are not complete, and the offset from which the latest one keeps them. */
  copies: LoggedRecord[];
  keptFrom: number;
}

const SCRATCH = 'scratch';
const GARBAGE_MAX = 60;

export class ReclaimOracle {
  readonly invariant: Invariant;
  relocations = 0;
  readonly #topic: string;
  readonly #streams = new Map<string, StreamModel>();
  readonly #logStarts = new Map<number, number>();

  constructor({ logged, view }: WorkloadContext, topic: string, isNeeded: (stream: string) => boolean) {
    this.#topic = topic;
    const isOwn = (group: number): boolean => view().catalog.topicOfGroup(group)?.name === topic;
    const follow = followCommitted(logged, isOwn, (group, record) => this.#committed(group, record));
    this.invariant = {
      committed: follow,
      applied: (group, _, { logStart }) => {
        if (logStart <= (this.#logStarts.get(group.id) ?? 0)) return;
        this.#logStarts.set(group.id, logStart);
        follow(group);
        for (const [name, stream] of this.#streams) {
          const isCut = stream.group === group.id && stream.values.some(({ offset }) => offset < logStart);
          if (!isCut) continue;
          if (isNeeded(name)) throw new Violation(`${topic} is trimmed to ${logStart}, past stream ${name}`);
          stream.values = stream.values.filter(({ offset }) => offset >= logStart);
        }
      },
    };
  }

  #committed(group: number, record: LoggedRecord): void {
    const { key = '', mark, headers, first = 0 } = record;
    const has = (header: string): boolean => headers.some((each) => each.key === header);
    const stream = this.#streams.get(key) ?? { group, values: [], copies: [], keptFrom: 0 };
    this.#streams.set(key, stream);
    if (mark === MARKS.delete) this.#streams.delete(key);
    else if (mark !== MARKS.none) stream.keptFrom = Math.max(stream.keptFrom, first);
    else if (has(RELOCATED_HEADER)) stream.copies.push(record);
    else if (this.#topic === SCHEDULES_TOPIC) stream.values = [record];
    else stream.values.push(record);
    if (!has(LAST_COPY_HEADER)) return;
    const copies = stream.copies.filter(({ offset }) => offset >= stream.keptFrom);
    const [expected, actual] = [stream.values, copies].map((records) => records.map(({ value }) => value).join(' '));
    if (actual !== expected) throw new Violation(`stream ${key} was ${expected}, and is relocated as ${actual}`);
    [stream.values, stream.copies] = [copies, []];
    this.relocations += 1;
  }
}

/** Writes and deletes streams during the faults, so that relocating the others is worth its cost. */
export async function leaveGarbage(it: SimClient, topic: string): Promise<void> {
  const { random, sdk, world } = it;
  for (let left = GARBAGE_MAX; left > 0 && !world.isHealed; left -= 1) {
    const stream = sdk.topic(topic).stream(`${SCRATCH} ${random.below(3)}`);
    await stream.append(new Uint8Array(random.pick([500, 4_000, 4_000])).fill(120)).catch(none);
    await stream.delete().catch(none);
    await it.sleep(random.below(150));
  }
}

export function isGarbage(stream: string): boolean {
  return stream.startsWith(SCRATCH);
}
