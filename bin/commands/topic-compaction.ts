/** The compaction of a topic in `logdrive topic create | info | set`. */

import { formatDuration } from '../../src/base/format.ts';
import { UsageError } from '../../src/base/usage-error.ts';
import { type Loss, previewCompaction } from '../../src/client/admin/loss-preview.ts';
import type { Client, CompactionChange, TopicInfo, TopicSpec } from '../../src/client/index.ts';
import { checkedFields } from '../../src/protocol/index.ts';
import { ifSet, reportChanges, type Settings } from '../cli/changes.ts';
import type { Flags, Invocation } from '../cli/command.ts';
import { parseDurationMs } from '../cli/values.ts';
import { confirmChange, confirmLoss, showLoss } from './topic-checks.ts';

export const COMPACTION_FLAGS: Flags = {
  compact: { kind: 'switch', description: 'Keep only the latest record of each key. Every new record needs a key.' },
  'tombstone-retention': {
    kind: 'text',
    description: 'With compaction: how long tombstones (records that delete their key) are kept. Default: 24h.',
    placeholder: 'DURATION',
  },
  'min-compaction-lag': {
    kind: 'text',
    description: 'With compaction: keep every record at least this long, or `none`.',
    placeholder: 'DURATION',
  },
  'max-compaction-lag': {
    kind: 'text',
    description: 'With compaction: start a pass when a record has waited this long, or `none`.',
    placeholder: 'DURATION',
  },
};

/** Returns undefined if no flag concerns compaction. */
export function compactionChangeOf(invocation: Invocation): CompactionChange | undefined {
  const durationOf = (flag: string): number | undefined => {
    const text = invocation.text(flag);
    return text === undefined ? undefined : parseDurationMs(`--${flag}`, text);
  };
  const lagOf = (flag: string): number | null | undefined =>
    invocation.text(flag) === 'none' ? null : durationOf(flag);
  const change = {
    tombstoneRetentionMs: durationOf('tombstone-retention'),
    minLagMs: lagOf('min-compaction-lag'),
    maxLagMs: lagOf('max-compaction-lag'),
  };
  return invocation.isOn('compact') || Object.values(change).some((value) => value !== undefined) ? change : undefined;
}

export function compactionSpecOf(invocation: Invocation): TopicSpec['compaction'] {
  const change = compactionChangeOf(invocation);
  const keepsEmpty = invocation.given()['keep-empty'] as boolean | undefined;
  if (change === undefined && !keepsEmpty) return undefined;
  expectCompactFlag(invocation);
  const given = Object.entries(change!).filter(([, value]) => typeof value === 'number');
  return { ...Object.fromEntries(given), ...(keepsEmpty !== undefined && { keepsEmpty }) };
}

function expectCompactFlag(invocation: Invocation): void {
  if (invocation.isOn('compact')) return;
  const flag = [...Object.keys(COMPACTION_FLAGS), 'keep-empty'].find((name) => invocation.given()[name]);
  throw new UsageError(`--${flag} requires --compact`);
}

/**
 * Runs before any setting is changed.
 * @param keepsRetention The command does not replace the retention of the topic.
 * @throws UsageError unless the user agrees to lose the topic's history.
 */
export async function confirmCompaction(
  invocation: Invocation,
  client: Client,
  topic: TopicInfo,
  compaction: CompactionChange,
  keepsRetention: boolean,
): Promise<void> {
  const { name, retention } = topic;
  if (invocation.isOn('streams')) throw new UsageError('a topic has streams or compaction, not both');
  checkedFields('configureTopic', { topic: name, compaction });
  const preview = (): Promise<Loss> => previewCompaction(client, topic, compaction, { nowMs: Date.now() });
  if (topic.compaction !== undefined) return await confirmLoss(invocation, name, preview);
  expectCompactFlag(invocation);
  if (topic.archive !== undefined) throw new UsageError(`${name} is archived, so it cannot be compacted`);
  if (keepsRetention && (retention.maxAgeMs ?? retention.maxBytes ?? retention.maxRecords) !== undefined) {
    const what = `${name} keeps its retention, which also deletes the latest record of a key.`;
    invocation.terminal.caution(`${what} To keep those records, run \`logdrive topic set ${name} --forever\`.`);
  }
  if (!invocation.isOn('yes') && invocation.process.stdin.isTTY !== true) {
    throw new UsageError(`standard input is not a terminal: compacting ${name} requires --yes`);
  }
  await showLoss(invocation, preview);
  const question = `Delete all but the latest record of each key in ${invocation.terminal.bold(name)}, from now on?`;
  await confirmChange(invocation, name, question);
}

export async function changeCompaction(
  invocation: Invocation,
  { admin }: Client,
  before: TopicInfo,
  change: CompactionChange,
): Promise<void> {
  const { name } = before;
  const { terminal } = invocation;
  await admin.setCompaction(name, change, { evenIfGrown: invocation.isOn('even-if-grown') });
  const after = await admin.describeTopic(name);
  reportChanges(terminal, `topic ${name}`, settingsOf(before), settingsOf(after));
  const keepsTombstonesLess =
    (after.compaction?.tombstoneRetentionMs ?? 0) < (before.compaction?.tombstoneRetentionMs ?? 0);
  const lagsLess = (after.compactionOptions?.minLagMs ?? 0) < (before.compactionOptions?.minLagMs ?? 0);
  if (keepsTombstonesLess || lagsLess) {
    terminal.info('If your code passes a longer period to ensureTopic(), lower it there too, or its next call fails.');
  }
}

function settingsOf({ compaction, compactionOptions }: TopicInfo): Settings {
  return {
    compact: compaction && 'on',
    'tombstone-retention': ifSet(compaction?.tombstoneRetentionMs, formatDuration),
    'min-compaction-lag': ifSet(compactionOptions?.minLagMs, formatDuration),
    'max-compaction-lag': ifSet(compactionOptions?.maxLagMs, formatDuration),
  };
}

/** A part of the first line of `topic info`. */
export function describeCompaction({ compaction, compactionOptions = {} }: TopicInfo): string {
  if (compaction === undefined) return '';
  const { minLagMs, maxLagMs, keepsEmpty } = compactionOptions;
  const parts = [
    `tombstones: ${formatDuration(compaction.tombstoneRetentionMs)}`,
    minLagMs === undefined ? [] : `minimum lag: ${formatDuration(minLagMs)}`,
    maxLagMs === undefined ? [] : `maximum lag: ${formatDuration(maxLagMs)}`,
    keepsEmpty === true ? 'keeps empty values' : [],
  ];
  return `, compacted (${parts.flat().join(', ')})`;
}
