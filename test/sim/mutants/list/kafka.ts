/** Mistakes in the service of Kafka's producers and groups. */
import type { Mutant } from '../mutant.ts';

const GROUP = 'src/features/groups/kafka-classic/classic-group.ts';
const MEMBERS = 'src/features/groups/kafka-consumer/consumer-members.ts';

function mutant(id: string, mistake: string, file: string, from: string, to: string): Mutant {
  return { id, mistake, edits: [{ file, from, to }], alone: ['kafka'] };
}

function consumerMutant(...fields: Parameters<typeof mutant>): Mutant {
  return { ...mutant(...fields), alone: ['assigned-members'] };
}

export const KAFKA_MUTANTS: readonly Mutant[] = [
  mutant(
    'kafka-sequence-does-not-wrap',
    'A sequence number that has passed 2^31 is taken as it is.',
    'src/partition/state/producer-table.ts',
    'rounds <= 0 ?',
    'true ?',
  ),
  mutant(
    'kafka-duplicate-is-not-compared',
    'Other records with a used sequence number are acknowledged, and not stored.',
    'src/broker/appends/same-records.ts',
    'return false;',
    'return true;',
  ),
  mutant(
    'kafka-retry-is-stored-again',
    'A repeated batch is stored twice.',
    'src/broker/appends/same-records.ts',
    'return true;',
    'return false;',
  ),
  mutant(
    'kafka-batch-overtakes-a-failed-one',
    'The second batch of a new producer is stored although the first has failed.',
    'src/server/kafka/records/produce.ts',
    "'may-begin' : 'continues'",
    "'may-begin' : 'may-begin'",
  ),
  mutant(
    'kafka-session-omits-unread-records',
    'A fetch session omits a partition whose tail has not moved, although it has unread records.',
    'src/server/kafka/records/fetch-pass.ts',
    'records.length === 0 && told?.highWatermark',
    'told?.highWatermark',
  ),
  mutant(
    'kafka-forwarded-duplicate-is-not-compared',
    'A leader acknowledges forwarded records with a used sequence number, and does not store them.',
    'src/broker/appends/produce.ts',
    "outcome.kind !== 'appended' || !outcome.isDuplicate",
    'true',
  ),
  mutant(
    'kafka-relayed-refusal-is-lost',
    'A member of the shared port is told of success although its coordinator has refused.',
    'src/features/groups/kafka-relay.ts',
    'head.refusal !== undefined',
    'isWaiting && head.refusal !== undefined',
  ),
  mutant(
    'kafka-generation-is-sent-early',
    'Members hear of a generation before it is stored.',
    GROUP,
    'await this.#storing;',
    'this.#storing.catch(() => undefined);',
  ),
  mutant(
    'kafka-old-generation-commits',
    'A commit of an earlier generation is accepted.',
    GROUP,
    'claim.generation !== this.#generation',
    'false',
  ),
  mutant(
    'kafka-assignment-outlives-its-generation',
    'A member gets its previous partitions after a rebalance.',
    GROUP,
    'member.assignment = undefined;',
    '',
  ),
  mutant(
    'kafka-settings-overwrite-each-other',
    'A change of settings is stored although another change came after its read.',
    'src/broker/topics/topic-changes.ts',
    'settingsVersionOf(topic) === version',
    'true',
  ),
  mutant(
    'kafka-deleted-offset-stays',
    'OffsetDelete is acknowledged, and the position stays.',
    'src/features/groups/machine/coordinator.ts',
    '{ ...row, position: undefined }',
    'row',
  ),
  consumerMutant(
    'kafka-old-epoch-commits',
    'A late commit is accepted for a partition that has left its member and come back.',
    MEMBERS,
    'row?.owner === id && (row.grantedAt ?? row.grant) <= index',
    'row?.owner === id',
  ),
  consumerMutant(
    'kafka-failover-drops-subscriptions',
    'A new coordinator takes the omitted fields of a heartbeat for empty.',
    MEMBERS,
    'before === undefined && !isFull(request)',
    'false',
  ),
  consumerMutant(
    'kafka-offered-partition-is-released',
    'A partition is released while its member is about to take it.',
    'src/features/groups/kafka-consumer/consumer-reports.ts',
    '!offer.keys.has(keyText(row)) && ',
    '',
  ),
  consumerMutant(
    'kafka-commit-on-revoke-is-dropped',
    'The commit of a withdrawn partition is acknowledged and dropped, although the member still owns that partition.',
    MEMBERS,
    'if (grant === undefined || (onlyReplaces',
    `const told = this.#reports.get(group.name, claim.consumer.id);
    const isOffered = [...(told?.offer.keys.values() ?? [])].some(({ partition }) => partition === row.partition);
    if (!isOffered && indexOf(request.generation, claim.consumer) === told?.offeredIndex) return [];
    if (grant === undefined || (onlyReplaces`,
  ),
];
