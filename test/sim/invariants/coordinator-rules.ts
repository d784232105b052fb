/** The rules of the coordinator, checked after each command on each of its replicas. */

import { decodeCommand } from '../../../src/features/groups/machine/commands.ts';
import type { CoordinatorCommand, GroupPartition, PartitionKey } from '../../../src/features/groups/machine/types.ts';
import { tokenAt } from '../../../src/machines/index.ts';
import { crc32c } from '../../../storage/index.ts';
import { atOnce } from '../../partition/support/state-bytes.ts';
import { type CoordinatorRows, rowsOf } from '../world/observer.ts';
import { type Invariant, Violation } from './view.ts';

/** Replicas of the coordinator have equal bytes at equal indexes. */
export function coordinatorsStayEqual(): Invariant {
  const sums = new Map<string, number>();
  return {
    coordinated({ id }, { index, at, machine }) {
      const sum = crc32c(atOnce(machine.freeze().encode()));
      const key = `${id}/${index}/${at}`;
      const known = sums.get(key) ?? sum;
      sums.set(key, known);
      if (known !== sum) throw new Violation(`group ${id}: two coordinators differ after command ${index}`);
    },
  };
}

/**
 * A partition of a consumer group has one owner. It gets another one only after the owner released it, was removed, or
 * was replaced by a consumer with the same instance, of which there is one. Each new owner has a higher grant.
 * Positions are saved by the owner, or from outside while there is none, and only the latter or a condition moves them
 * back.
 */
export function coordinatorsKeepTheirRules(): Invariant {
  return {
    coordinated({ id }, { index, command: bytes, machine, before }) {
      const command = decodeCommand(bytes);
      const after = rowsOf(machine);
      for (const { name, consumers } of machine.groups()) {
        const instances = [...consumers.values()].flatMap(({ instance }) => instance || []);
        if (new Set(instances).size === instances.length) continue;
        throw new Violation(`group ${id}: "${name}" has two consumers with one instance: ${instances}`);
      }
      for (const key of new Set([...before.partitions.keys(), ...after.partitions.keys()])) {
        const token = tokenAt(machine.tokens, index);
        const change = { key, token, command, old: before.partitions.get(key), row: after.partitions.get(key) };
        if (change.old === change.row) continue;
        const problem = ownerProblem(change, before, after) ?? positionProblem(change);
        if (problem === undefined) continue;
        const what = `${JSON.stringify(change.old)} became ${JSON.stringify(change.row)}`;
        throw new Violation(`group ${id}: ${problem}: ${key}: ${what} by ${JSON.stringify(command)} at ${index}`);
      }
    },
  };
}

interface Change {
  /** Group, topic id and partition. */
  readonly key: string;
  readonly token: number;
  readonly command: CoordinatorCommand;
  readonly old: GroupPartition | undefined;
  readonly row: GroupPartition | undefined;
}

function ownerProblem(change: Change, before: CoordinatorRows, after: CoordinatorRows): string | undefined {
  const { key, token, old, row } = change;
  const group = key.slice(0, key.lastIndexOf(' '));
  const owner = row?.owner;
  for (const id of [owner, row?.wanted]) {
    if (id !== undefined && !after.consumers.has(`${group} ${id}`)) return `${id} is no consumer of the group`;
  }
  if (owner === old?.owner && row?.grant === old?.grant) return undefined;
  if (owner !== undefined && row?.grant !== token) return 'the grant of a new owner is not the token of its entry';
  return old?.owner === undefined || mayLose(change, group, old.owner, before)
    ? undefined
    : `${old.owner} has not lost the partition`;
}

/** Whether this command takes the partition from its owner. */
function mayLose({ key, command, old, row }: Change, group: string, owner: string, before: CoordinatorRows): boolean {
  switch (command.kind) {
    case 'release':
      return command.consumer === owner && command.rows.some((one) => isAt(one, key) && one.grant === old?.grant);
    case 'remove':
      return command.consumers.includes(owner);
    case 'join': {
      const { instance } = before.consumers.get(`${group} ${owner}`)!;
      return instance !== '' && instance === command.instance && row?.owner === command.id;
    }
    case 'forget-topics':
      return command.topicIds.some((topicId) => key.startsWith(`${group} ${topicId}/`));
    default:
      return false;
  }
}

function positionProblem({ key, command, old, row }: Change): string | undefined {
  if (row?.position === old?.position) return undefined;
  if (command.kind === 'forget-topics' || command.kind === 'delete-group') return undefined;
  if (command.kind === 'expire' && command.groups.some(({ name }) => key.startsWith(`${name} `))) return undefined;
  if (command.kind === 'delete-positions') {
    const isNamed = key.startsWith(`${command.group} `) && command.rows.some((one) => isAt(one, key));
    return isNamed && old?.owner === undefined ? undefined : 'an owned or unnamed position was deleted';
  }
  // transfers/ledger.ts checks the positions of transactions.
  if (command.kind === 'settle' && key.startsWith(`${command.group} `)) return undefined;
  const save = command.kind === 'save' ? command.rows.find((one) => isAt(one, key)) : undefined;
  if (command.kind !== 'save' || save === undefined) return 'a position changed without a save';
  const { consumer } = command;
  if (old?.owner !== (consumer || undefined) || (consumer !== '' && save.grant !== old?.grant)) {
    return 'a position was saved by another consumer than the owner';
  }
  const isBack = (row?.position?.next ?? 0) < (old?.position?.next ?? 0);
  return isBack && consumer !== '' && save.ifWas === undefined ? 'a position went back' : undefined;
}

function isAt({ topicId, partition }: PartitionKey, key: string): boolean {
  return key.endsWith(` ${topicId}/${partition}`);
}
