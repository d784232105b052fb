/** Commands for the coordinator, with values for what a test does not care about. */
import {
  Coordinator,
  type CoordinatorCommand,
  type CoordinatorOutcome,
  encodeCommand,
  type Group,
  type GroupPartition,
  type PositionSave,
  rowsOf,
} from '../../../../../src/features/groups/machine/index.ts';

type Join = Extract<CoordinatorCommand, { kind: 'join' }>;

/** The topic that consumers read, unless a test says otherwise. */
export const TOPIC = 10;

export function join(id: string, fields: Partial<Join> = {}): Join {
  const standard = { instance: '', startedAtMs: 0, topics: [TOPIC], sessionMs: 30_000, revokeMs: 60_000 };
  return { kind: 'join', group: 'g', isLock: false, id, ...standard, ...fields };
}

export function lock(id: string): Join {
  return join(id, { group: 'l', isLock: true, topics: [] });
}

export function remove(consumers: readonly string[], group = 'g'): CoordinatorCommand {
  return { kind: 'remove', group, consumers };
}

export function release(consumer: string, partition: number, grant: number): CoordinatorCommand {
  return { kind: 'release', group: 'g', consumer, rows: [{ topicId: TOPIC, partition, grant }] };
}

export function save(consumer: string, fields: Partial<PositionSave> = {}, group = 'g'): CoordinatorCommand {
  const row = { topicId: TOPIC, partition: 0, next: 1, term: 1, note: '', grant: 0, ifWas: undefined, ...fields };
  return { kind: 'save', group, consumer, rows: [row] };
}

/** A coordinator whose log a test writes: one entry for each command. */
export class Log {
  readonly machine: Coordinator = new Coordinator();
  index = 0;

  apply(command: CoordinatorCommand): CoordinatorOutcome {
    this.index += 1;
    return this.machine.apply(encodeCommand(command), { index: this.index, appendTimeMs: 1_000 + this.index });
  }

  all(...commands: readonly CoordinatorCommand[]): string[] {
    return commands.map((command) => this.apply(command).kind);
  }

  group(name = 'g'): Group {
    return this.machine.group(name)!;
  }

  /** Gives partition 0, 1, ... of the topic to these consumers. */
  assign(...consumers: readonly string[]): CoordinatorOutcome {
    const rows = consumers.map((consumer, partition) => ({ topicId: TOPIC, partition, consumer }));
    return this.apply({ kind: 'assign', group: 'g', epoch: this.group().epoch, rows });
  }

  row(partition: number, name = 'g'): GroupPartition | undefined {
    return rowsOf(this.group(name)).find((row) => row.partition === partition);
  }

  /** Owners of partition 0, 1, ...; those to come behind an arrow. */
  owners(name = 'g'): string[] {
    const rows = [...rowsOf(this.group(name))].sort((a, b) => a.partition - b.partition);
    return rows.map(({ owner = '-', wanted = '-' }) => (owner === wanted ? owner : `${owner}>${wanted}`));
  }
}
