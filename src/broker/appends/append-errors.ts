/** The errors with which a partition's refusal of an append reaches its client. */
import type { AnswerOf } from '../../cluster/index.ts';
import { overloaded } from '../../node/index.ts';
import type { AppendOutcome } from '../../partition/index.ts';
import { baseOffsetOf } from '../../protocol/copied-batch.ts';
import { LogError, type LogErrorOptions, type ProducerTuple, visitKeys } from '../../protocol/index.ts';

export function withoutStreams(name: string): LogError {
  const what = `Topic "${name}" has no streams. To switch it: logdrive topic set ${name} --streams`;
  return new LogError('INVALID', what, { details: { topic: name } });
}

/** Returns the error of a replica that is still building its stream index. Other replicas may be ready. */
export function notIndexed(): LogError {
  return new LogError('NOT_YET', 'This node is still building the index of the streams.');
}

/** Returns the quoted stream names of the records at `indexes`, or of all records. */
function streamsIn(batch: Uint8Array, indexes?: readonly number[]): readonly string[] {
  const names = new Set<string>();
  const wanted = indexes && new Set(indexes);
  let index = 0;
  visitKeys(batch, ({ key }) => {
    if (key !== undefined && wanted?.has(index) !== false) names.add(JSON.stringify(Buffer.from(key).toString()));
    index += 1;
  });
  return [...names];
}

export function outOfFiles(): LogError {
  return overloaded('The leader of the partition has too many open files: raise its limit (ulimit -n).');
}

/** Converts a partition's outcome into an answer, or throws the corresponding error. */
export function answerOf(
  outcome: AppendOutcome,
  producer: ProducerTuple | undefined,
  batch: Uint8Array,
): AnswerOf<'append'> {
  switch (outcome.kind) {
    case 'appended': {
      const { baseOffset, appendTimeMs, term, isDuplicate, partly, nextSequence } = outcome;
      return { baseOffset, appendTimeMs, term, isDuplicate, partly, nextSequence };
    }
    case 'not-leader':
      throw new LogError('NOT_LEADER');
    case 'overloaded':
      if (outcome.isLateCopy === true)
        throw overloaded('the catalog must first store which append times this copy lacks');
      if (outcome.isOutOfFiles === true) throw outOfFiles();
      if (outcome.isDiskBehind === true) throw overloaded('too many bytes wait for the disk of the leader');
      throw overloaded('more bytes of this partition would wait for a majority than raft.uncommittedBytesMax allows');
    case 'full':
      throw new LogError(
        'STORAGE_FULL',
        outcome.isMajority === true ? 'Too many replicas of the partition have no disk space for records.' : undefined,
      );
    case 'fenced':
      throw new LogError('PRODUCER_FENCED', undefined, { details: { epoch: outcome.epoch } });
    case 'malformed':
      throw outcome.error;
    case 'gap': {
      const { expected } = outcome;
      const received = producer?.sequence;
      throw new LogError('SEQUENCE_GAP', `Sequence ${expected} was expected, not ${received}.`, {
        details: received === undefined ? { expected } : { expected, received },
      });
    }
    case 'outdated-count': {
      const { partitions, isPartlyKnown } = outcome;
      const what = `The topic has ${partitions} partitions now, and these records were placed by fewer.`;
      // The detail makes the sender place all records again, which would repeat those that are in the log.
      throw new LogError(
        'INVALID',
        what,
        isPartlyKnown === true ? { outcome: 'unknown' } : { details: { partitions } },
      );
    }
    case 'not-next': {
      const { tail } = outcome;
      const offset = baseOffsetOf(batch);
      throw new LogError('OUT_OF_RANGE', `The copy ends at offset ${tail}: a batch of ${offset} does not follow.`, {
        details: { offset, tail },
      });
    }
    case 'stream-closed': {
      const [first, ...others] = streamsIn(batch, outcome.at);
      const what = others.length === 0 ? `${first} is closed.` : `${first} and ${others.length} more are closed.`;
      throw new LogError('CLOSED_STREAM', `Stream ${what}`, refusedRecords(outcome));
    }
    case 'misplaced': {
      const { partition, at } = outcome;
      const [first] = streamsIn(batch, at);
      const which = at.length === 1 ? '' : `, the first of ${at.length},`;
      const [record, home] = first === undefined ? ['A job', 'name'] : [`A record with the key ${first}`, 'stream'];
      const what = `${record}${which} belongs to partition ${partition}, where its ${home} is.`;
      const advice = 'Send it there, or let the key choose the partition.';
      throw new LogError('INVALID', `${what} ${advice}`, refusedRecords(outcome, { partition }));
    }
    case 'version': {
      const { actual: version, at } = outcome;
      const [name] = streamsIn(batch, at);
      const what = version === undefined ? `There is no stream ${name}.` : `Stream ${name} has version ${version}.`;
      const details = { ...(version !== undefined && { version }), ...(at && { records: at.join() }) };
      throw new LogError('VERSION_CONFLICT', what, { details });
    }
    case 'other-records':
      throw new LogError(
        'INVALID',
        'With ifVersions, each condition must name a record of a stream, and a retry must repeat the whole batch.',
      );
    case 'streams-full':
      throw new LogError(
        'STREAMS_FULL',
        'The topic has used its part of streams.memoryBytes on the leader.',
        refusedRecords(outcome),
      );
    case 'not-indexed':
      throw notIndexed();
    case 'many-streams':
      throw new LogError('INVALID', 'With ifVersion, all records of a batch must belong to one stream.');
    case 'unknown':
      throw new LogError(
        'NOT_LEADER',
        'Leadership was lost while the append waited for a majority: it may yet be committed.',
        {
          outcome: 'unknown',
        },
      );
    default:
      return outcome satisfies never;
  }
}

/**
 * Names the refused records of a batch. If some of the others are in the log already, the outcome is 'unknown': after
 * 'none' a producer would send them again in a new epoch, and so duplicate them.
 */
function refusedRecords(
  { at, isPartlyKnown }: { readonly at: readonly number[]; readonly isPartlyKnown?: boolean },
  details?: { readonly partition: number },
): LogErrorOptions {
  return { details: { ...details, records: at.join() }, ...(isPartlyKnown === true && { outcome: 'unknown' }) };
}
