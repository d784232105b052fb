/**
 * Compares what Kafka clients are told with the committed logs of their topic and of the coordinator:
 * - Each acknowledged or fetched record is at its offset, and a careful producer's records are there once, in order.
 * - A fetch session returns nothing only to a consumer at the tail that it has reported, or at an evicted offset.
 * - A member hears only of a stored generation, and a commit takes effect only in the latest one.
 * - A fetched position is no older than any acknowledged commit, and the group skips no record.
 * - A position is deleted only while the group has no stored member, and an acknowledged deletion is in the log.
 * - A fault never causes an error after which a client gives up, or moves.
 */
import { decodeCommand } from '../../../src/features/groups/machine/commands.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { followCommitted } from '../invariants/logged-records.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
import type { WorkloadContext } from '../workloads/workload.ts';
import { GROUP, PARTITIONS, TOPIC } from './kafka-client.ts';

export const RETRIABLE: readonly number[] = [
  ...[CODES.NONE, CODES.CORRUPT_MESSAGE, CODES.NOT_LEADER_OR_FOLLOWER, CODES.REQUEST_TIMED_OUT],
  ...[CODES.NOT_ENOUGH_REPLICAS, CODES.KAFKA_STORAGE_ERROR],
  ...[CODES.NOT_COORDINATOR, CODES.COORDINATOR_NOT_AVAILABLE, CODES.COORDINATOR_LOAD_IN_PROGRESS],
];
const NO_POSITION = { note: '', next: 0 };

export class KafkaOracle {
  readonly invariant: Invariant;
  readonly #view: WorkloadContext['view'];
  readonly #mayExpire: boolean;
  readonly #partitions = PARTITIONS.map(() => ({ log: [] as string[], consumed: 0, saves: [NO_POSITION], acked: 0 }));
  readonly #nextOf = new Map<string, number>();
  readonly #stored = new Set<string>();
  readonly #applied = new Set<string>();
  #notes = 0;

  constructor({ logged, view, options }: WorkloadContext) {
    this.#view = view;
    this.#mayExpire = options.kafkaGroupExpiryMs !== 0;
    const partitionOf = (group: number) =>
      view()
        .catalog.topic(TOPIC)
        ?.partitions.find(({ groupId }) => groupId === group)?.partition;
    this.invariant = {
      committed: followCommitted(
        logged,
        (group) => partitionOf(group) !== undefined,
        (group, { value }) => this.#onRecord(partitionOf(group)!, value),
      ),
      coordinated: ({ id }, step) => {
        const key = `${id} ${step.index} ${step.at}`;
        if (!this.#applied.has(key)) this.#onCommand(step);
        this.#applied.add(key);
      },
    };
  }

  get isConsumed(): boolean {
    return this.#partitions.every(({ log }, partition) => this.positionOf(partition) === log.length);
  }

  positionOf(partition: number): number {
    return this.#partitions[partition]!.saves.at(-1)!.next;
  }

  /** Identifies a commit in the log. */
  noteOf(member: string, generation: number): string {
    return `kafka:${member} ${generation} ${this.#notes++}`;
  }

  expectRetriable(api: string, errorCode: number): void {
    must(RETRIABLE.includes(errorCode), `${api} failed with the final error ${errorCode}`);
  }

  onSeen(partition: number, offset: number, values: readonly string[]): void {
    const stored = this.#partitions[partition]!.log.slice(offset, offset + values.length);
    must(`${stored}` === `${values}`, `a client has "${values}" at offset ${offset}, and the log "${stored}"`);
  }

  onConsumed(partition: number, offset: number, values: readonly string[]): void {
    const state = this.#partitions[partition]!;
    this.onSeen(partition, offset, values);
    must(offset <= state.consumed, `the group skipped from ${state.consumed} to ${offset}`);
    state.consumed = Math.max(state.consumed, offset + values.length);
  }

  onEmptyFetch(node: string, partition: number, offset: number, reportedTail: number | undefined): void {
    const { catalog, groups } = this.#view();
    const log = groups.get(catalog.topic(TOPIC)!.partitions[partition]!.groupId)?.replicas.get(node)?.observed.log;
    // A fetch does not wait for the archive. The topic is never trimmed, so only an eviction moves this offset.
    if (log !== undefined && offset < log.firstOffset) return;
    must(offset === reportedTail, `a fetch session has no news for offset ${offset}, and its tail is ${reportedTail}`);
  }

  onJoined(member: string, generation: number): void {
    must(this.#stored.has(`kafka:${member} ${generation}`), `${member} heard of ${generation} before it was stored`);
  }

  onAssigned(generation: number, assignedIn: number | undefined): void {
    must(generation === assignedIn, `a member of generation ${generation} got the assignment of ${assignedIn}`);
  }

  onCommitted(partition: number, note: string): void {
    const state = this.#partitions[partition]!;
    const at = state.saves.findIndex((save) => save.note === note);
    must(at > 0, `the acknowledged commit ${note} is not in the log`);
    state.acked = Math.max(state.acked, at);
  }

  /** @returns the check of the response. */
  beginPositionRead(partition: number): (note: string) => void {
    const { saves, acked } = this.#partitions[partition]!;
    return (note) =>
      must(
        saves.slice(acked).some((save) => save.note === note),
        `the position "${note}" is stale`,
      );
  }

  /** @returns the check of an acknowledgment. */
  beginDeletion(partition: number): () => void {
    const state = this.#partitions[partition]!;
    const from = state.saves.length;
    return () => {
      const at = state.saves.indexOf(NO_POSITION, from);
      must(at > 0, `the acknowledged deletion in partition ${partition} is not in the log`);
      state.acked = Math.max(state.acked, at);
    };
  }

  #onRecord(partition: number, value: string): void {
    this.#partitions[partition]!.log.push(value);
    const [producer, number] = value.split(' ') as [string, string];
    const due = this.#nextOf.get(producer) ?? 0;
    must(producer === 'careless' || Number(number) === due, `record "${value}" is stored, and ${due} was due`);
    this.#nextOf.set(producer, due + 1);
  }

  #onCommand({ command: bytes, machine }: Parameters<NonNullable<Invariant['coordinated']>>[1]): void {
    const [command, group] = [decodeCommand(bytes), machine.group(GROUP)];
    if (command.kind === 'expire' && command.groups.some(({ name }) => name === GROUP) && group === undefined) {
      must(this.#mayExpire, 'the group has expired without kafka.groupExpiryMs');
      for (const { saves } of this.#partitions) saves.push(NO_POSITION);
    }
    if (!('group' in command) || command.group !== GROUP) return;
    if (command.kind === 'join') this.#stored.add(`${command.id} ${command.startedAtMs}`);
    if (command.kind === 'delete-positions') {
      must((group?.consumers.size ?? 0) === 0, 'a position was deleted although a member could still commit it');
      for (const { partition } of command.rows) this.#partitions[partition]!.saves.push(NO_POSITION);
    }
    if (command.kind !== 'save') return;
    for (const { partition, note, next } of command.rows) {
      const [member, generation] = note.split(' ');
      const isLatest = [...group!.consumers.values()].every(({ startedAtMs }) => `${startedAtMs}` === generation);
      must(group!.consumers.has(member!) && isLatest, `the commit ${note} took effect after its generation`);
      this.#partitions[partition]!.saves.push({ note, next });
    }
  }
}

export function must(isTrue: boolean, otherwise: string): void {
  if (!isTrue) throw new Violation(`Kafka: ${otherwise}`);
}
