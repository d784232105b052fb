/** `restore --as`: moves a topic and its related topics to other names, so that they fit beside the live ones. */

import { crc32c } from '../../../storage/index.ts';
import { UsageError } from '../../base/usage-error.ts';
import {
  DEAD_LETTER_HEADER,
  type DecodedRecord,
  HIDDEN_TOPIC,
  OPTIONS_HEADER,
  optionsHeaderOf,
  optionsIn,
  type RecordHeader,
  readDeadLetter,
  recordsOfJobs,
  relatedTopicsOf,
  splitBatches,
  topicNameProblem,
} from '../../protocol/index.ts';
import { withHeaders } from '../../protocol/thin-batch.ts';
import type { NewNames } from '../state/index.ts';
import type { BackupSummary } from './summary.ts';

export class Renaming implements NewNames {
  readonly #from: string;
  readonly #to: string;
  /** The new name of each topic that nameOf() was asked for. The selection asks for all before a record is read. */
  readonly #names = new Map<string, string>();

  /** @throws UsageError unless `topics` names one topic, with or without its related ones. */
  constructor(topics: readonly string[], to: string) {
    const from = topics.find((one) => topics.every((other) => [one, ...relatedTopicsOf(one)].includes(other)));
    if (from === undefined || from.startsWith('.')) throw new UsageError('--as needs one topic: name it with --topic');
    if (from === to) throw new UsageError(`--as needs a name other than ${from}`);
    this.#from = from;
    this.#to = to;
  }

  nameOf(saved: string): string {
    if (saved === HIDDEN_TOPIC) return saved;
    const isOwn = `${saved}.`.startsWith(`${this.#from}.`);
    const name = this.#to + (isOwn ? saved.slice(this.#from.length) : `.other.${saved}`);
    const problem = topicNameProblem(name);
    if (problem !== undefined) throw new UsageError(`--as: ${problem}`);
    this.#names.set(saved, name);
    return name;
  }

  base64Of(batches: string): string {
    const renamed = Array.from(splitBatches(Buffer.from(batches, 'base64')), (batch) => this.batchOf(batch));
    return Buffer.concat(renamed).toString('base64');
  }

  batchOf(batch: Uint8Array): Uint8Array {
    const bytes = Buffer.from(batch.buffer, batch.byteOffset, batch.byteLength);
    if (!bytes.includes(OPTIONS_HEADER) && !bytes.includes(DEAD_LETTER_HEADER)) return batch;
    const changed = new Map<number, readonly RecordHeader[]>();
    for (const record of recordsOfJobs(batch).records) {
      for (const header of this.#renamedHeaders(record)) {
        const headers = changed.get(record.offset) ?? (record.headers as readonly RecordHeader[]);
        const last = headers.findLastIndex(({ key }) => key === header.key);
        changed.set(record.offset, headers.with(last, header));
      }
    }
    return changed.size === 0 ? batch : withHeaders(batch, changed, crc32c);
  }

  /** The options of a job and the origin of a dead letter count only for the topic that they name. */
  *#renamedHeaders(record: DecodedRecord): Generator<RecordHeader> {
    const letter = readDeadLetter(record);
    for (const [saved, name] of this.#names) {
      const options = optionsIn(record, saved, crc32c);
      if (options !== undefined) yield optionsHeaderOf(options, name, record.value, crc32c);
      if (letter?.topic === saved)
        yield { key: DEAD_LETTER_HEADER, value: Buffer.from(JSON.stringify({ ...letter, topic: name })) };
    }
  }

  /** Tells the operator how to run the jobs of the restored topics. */
  adviceFor(topics: BackupSummary['topics']): readonly string[] {
    const queues = topics.flatMap(({ name: topic, queues }) => queues.map(({ name }) => ({ topic, name })));
    if (queues.length === 0) return [];
    const steps = queues.flatMap(({ topic, name }) => [
      `queue ${name} of ${topic} is paused. Attach a worker with the codec and handler of the live one, and resume it:`,
      `  client.topic('${topic}', json()).queue('${name}').work(handler);`,
      `  logdrive queue set ${topic} ${name} --no-paused`,
    ]);
    return [...steps, `jobs that are still in ${this.#from}, or have run there since the backup, would run twice`];
  }
}
