/** The decisions that a restore from the archive alone leaves to the operator, and what it cannot know. */
import { countOf, groupDigits } from '../../../base/format.ts';
import { UsageError } from '../../../base/usage-error.ts';
import type { Conflict } from '../../archive/conflicts.ts';
import type { OffsetRange } from '../../archive/contents.ts';
import type { SurveyedPartition, TopicSurvey } from '../../archive/topic-survey.ts';
import { OFFSETS_REUSED } from '../../copy/recovery-warnings.ts';

export interface Choices {
  /** The number of partitions of the new topic. */
  readonly partitions: number | undefined;
  /** At offsets without records, the restore stops, leaves them empty, or begins the partition after the last ones. */
  readonly atGaps: 'stop' | 'keep' | 'begin-after';
}

const LINES_MAX = 20;
const RESTORE_OBJECTS = "Restore the objects in the store, for example from the bucket's versions.";
const KEEP_GAPS = '--keep-gaps restores all readable records, and leaves the missing offsets empty.';
const ACCEPT_MISSING = '--accept-missing begins each partition after its last gap. Use it if a trim has left the gap.';

/** The choices at damage that only the load has found. */
export const CHOICES_AT_DAMAGE: string = listed('Choose one of these, and repeat the command:', [
  RESTORE_OBJECTS,
  KEEP_GAPS,
  '--without OBJECT ignores an object. Delete the topic first, because it may have records of that object.',
]);

/** @throws an error that names the choices, if the restore needs another one. */
export function expectDecided({ topic, partitions, partitionsMin, described }: TopicSurvey, choices: Choices): void {
  if (choices.partitions === undefined && described === undefined) {
    const what = `the objects of ${topic} do not say how many partitions it had, only that it had ${partitionsMin} or more`;
    throw new UsageError(`${what}. Give the number with --partitions. Another number sends keys to other partitions`);
  }
  if (choices.partitions !== undefined && choices.partitions < partitionsMin) {
    const what = `the archive shows that ${topic} had a partition ${partitionsMin - 1}`;
    throw new UsageError(`--partitions must be at least ${partitionsMin}, because ${what}`);
  }
  const conflicts = partitions.flatMap(({ partition, conflicts }) =>
    conflicts.map((conflict) => `${topic}/${partition}: ${describeConflict(conflict)}`),
  );
  if (conflicts.length > 0) {
    const why = 'A rollback, an accepted loss or a copy of the cluster has left two histories in the archive.';
    const how = 'Choose one of them, and add --without OBJECT for each object of the other.';
    const hint = 'After a rollback or a loss, the history that continued has the later appends.';
    throw new Error(`${listed(`Objects of ${topic} disagree:`, conflicts)}\n${why} ${how} ${hint}`);
  }
  const gaps = partitions.flatMap(({ partition, gaps }) =>
    gaps.map((gap) => `${topic}/${partition}: ${describeOffsets(gap)}`),
  );
  if (gaps.length === 0 || choices.atGaps !== 'stop') return;
  const how = listed('Choose one of these:', [RESTORE_OBJECTS, KEEP_GAPS, ACCEPT_MISSING]);
  throw new Error(`${listed(`No intact object has these records of ${topic}:`, gaps)}\n${how}`);
}

/** The first offset that the restore takes. */
export function startOf({ firstOffset, gaps }: SurveyedPartition, { atGaps }: Choices): number {
  return (atGaps === 'begin-after' ? gaps.at(-1)?.nextOffset : undefined) ?? firstOffset;
}

/** What only the lost cluster knew. */
export function unknownsOf({ partitions, partitionsMin, described }: TopicSurvey, choices: Choices): readonly string[] {
  const count = choices.partitions ?? partitionsMin;
  const archived = new Set(partitions.map(({ partition }) => partition));
  const empty = Array.from({ length: count }, (_, partition) => partition).filter((one) => !archived.has(one));
  const settings =
    described === undefined
      ? [
          'When partitions were added. A new reader may get the older records of a key after its newer ones.',
          "The topic's settings, such as its retention.",
        ]
      : [`Changes of the topic after its last upload. It had ${countOf(described.partitions, 'partition')} then.`];
  const recoveryPoint = empty.length > 0 ? '' : recoveryPointIn(partitions);
  return [
    ...(empty.length > 0 ? [`The offsets of partitions without objects. These begin at 0: ${empty.join(', ')}.`] : []),
    `The newest records, which were not uploaded yet.${recoveryPoint} ${OFFSETS_REUSED}`,
    ...settings,
    "The topic's delayed records, prepared records and schedules.",
    'The positions of consumer groups. Set them before the consumers start.',
    'Trims whose objects were not deleted yet. Those records return, so trim them again.',
  ];
}

/** Each partition is uploaded separately, so the one whose objects end first limits the recovery point. */
function recoveryPointIn(partitions: readonly SurveyedPartition[]): string {
  const ends = partitions.map(lastAppendTimeOf);
  if (ends.length === 0 || ends.includes(undefined)) return '';
  return ` The recovery point is ${new Date(Math.min(...(ends as number[]))).toISOString()}.`;
}

export function lastAppendTimeOf({ objects }: SurveyedPartition): number | undefined {
  const times = objects.map(({ lastAppendTimeMs }) => lastAppendTimeMs);
  return times.length === 0 ? undefined : times.reduce((max, timeMs) => Math.max(max, timeMs));
}

export function describeOffsets({ firstOffset, nextOffset }: OffsetRange): string {
  return `offsets ${groupDigits(firstOffset)} to ${groupDigits(nextOffset - 1)}`;
}

/** A title with an indented line for each of the first items. */
export function listed(title: string, items: readonly string[]): string {
  const more = items.length > LINES_MAX ? [`and ${groupDigits(items.length - LINES_MAX)} more`] : [];
  return [title, ...items.slice(0, LINES_MAX), ...more].join('\n  ');
}

function describeConflict({ kind, offset, objects }: Conflict): string {
  const what =
    kind === 'records'
      ? `two objects have different records at offset ${groupDigits(offset)}`
      : `the records from offset ${groupDigits(offset)} on are older than those before them`;
  const lines = objects.map(
    ({ name, lastAppendTimeMs }) => `${name}, last append ${new Date(lastAppendTimeMs).toISOString()}`,
  );
  return [what, ...lines].join('\n    ');
}
