/**
 * `logdrive consume --group`: writes records as a consumer in a group. A record counts as handled when the output has
 * accepted it: after a crash it may be written again, but none is missing.
 *
 * A batch counts as handled when the loop asks for the next one. The reader of a pipe may be slow, and a batch large,
 * so the position within a batch is saved as well.
 */
import type { Client, GroupSubscribeOptions, GroupSubscription } from '../../../src/client/index.ts';
import { LogError } from '../../../src/protocol/index.ts';
import type { Invocation } from '../../cli/command.ts';
import { EXIT_INTERRUPTED, ExitError } from '../../cli/exit.ts';
import { onStopSignal } from '../../cli/signals.ts';
import type { Terminal } from '../../cli/terminal.ts';
import type { ConsumedRecord } from './record-format.ts';
import type { StallDetector } from './stall-detector.ts';

const SAVE_PERIOD_MS = 1_000;

export interface GroupConsumerOptions {
  readonly topic: string;
  readonly options: GroupSubscribeOptions;
  /** Stop after this many records. */
  readonly countMax: number;
  readonly write: (record: ConsumedRecord) => void;
  readonly stalls: Pick<StallDetector, 'onRecords' | 'onWaiting'>;
}

/** @throws ExitError after a signal, when the positions are saved and the group is left. */
export async function consumeInGroup(
  client: Client,
  { terminal, process }: Pick<Invocation, 'terminal' | 'process'>,
  plan: GroupConsumerOptions,
): Promise<void> {
  const subscription = client.topic(plan.topic).subscribe(plan.options);
  let isInterrupted = false;
  const offSignals = onStopSignal(process, () => {
    isInterrupted = true;
    void subscription.drain();
  });
  terminal.onOutputClosed = () => subscription.close();
  void reportUnsaved(client, terminal);
  try {
    await writeRecords(subscription, terminal, plan, () => isInterrupted);
  } finally {
    offSignals();
    await subscription.close();
  }
  if (isInterrupted) throw new ExitError(EXIT_INTERRUPTED);
}

/** Reports failed saves of positions until the client closes. */
async function reportUnsaved(client: Client, terminal: Terminal): Promise<void> {
  for await (const event of client.events()) {
    // Only the first failed attempt is reported. Retries follow every second.
    if (event.kind !== 'unsaved' || event.waitedMs > 0) continue;
    terminal.info(`logdrive: cannot save the positions of ${event.group}, retrying. ${event.error.message}`);
  }
}

async function writeRecords(
  subscription: GroupSubscription<Uint8Array>,
  { out }: Terminal,
  { countMax, write, stalls }: GroupConsumerOptions,
  isInterrupted: () => boolean,
): Promise<void> {
  let left = countMax;
  let savedMs = performance.now();
  for await (const { partition, records } of subscription.batches()) {
    stalls.onRecords();
    for (const record of records) {
      write(record);
      left -= 1;
      if (left > 0 && !out.isFull) continue;
      await out.flushed();
      // It is not known how many of these records the reader of the output has read.
      if (out.isClosed) return;
      const isOver = left === 0 || isInterrupted();
      if (isOver || performance.now() - savedMs >= SAVE_PERIOD_MS) {
        await save(subscription, partition, record.offset + 1, isOver);
        savedMs = performance.now();
      }
      if (isOver) return;
      // Another consumer writes the rest of the batch.
      if (subscription.signalOf(partition).aborted) break;
    }
    await out.flushed();
    if (out.isClosed) return;
    stalls.onWaiting();
  }
}

async function save(
  subscription: GroupSubscription<Uint8Array>,
  partition: number,
  next: number,
  isLast: boolean,
): Promise<void> {
  try {
    await subscription.save(new Map([[partition, next]]));
  } catch (error) {
    // The next save has this position too. The signal of a partition that was lost is aborted.
    const isHarmless = LogError.is(error) && (error.retriable || error.code === 'CONSUMER_FENCED');
    if (isLast || !isHarmless) throw error;
  }
}
