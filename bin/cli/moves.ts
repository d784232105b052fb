/** Shows replicas that move between nodes, and waits for them. */
import { setTimeout as sleep } from 'node:timers/promises';
import { countOf, formatBytes } from '../../src/base/format.ts';
import { type BalanceStatus, type Client, LogError } from '../../src/client/index.ts';
import type { ReplicaMove } from '../../src/protocol/index.ts';
import type { Flags } from './command.ts';
import type { Terminal } from './terminal.ts';

export const WAIT_FLAG: Flags = {
  wait: {
    kind: 'switch',
    description: 'Show progress until all moves finish. Ctrl-C stops waiting, but not the moves.',
  },
};

const POLL_MS = 500;
/** Without a terminal, the progress is one line per this many polls. */
const POLLS_PER_LINE = 20;
const BAR_CHARS = 20;
/** Time limit for optional details. A node waits 2 s for each of the others. */
const DETAILS_MS = 4_000;

/** Fetches optional details. Returns undefined if the caller lacks `monitor` or the node cannot provide them. */
export async function ifKnown<T>(request: (signal: AbortSignal) => Promise<T>): Promise<T | undefined> {
  try {
    return await request(AbortSignal.timeout(DETAILS_MS));
  } catch (error) {
    if (LogError.is(error)) return undefined;
    throw error;
  }
}

export function balanceIfKnown({ admin }: Client): Promise<BalanceStatus | undefined> {
  return ifKnown((signal) => admin.describeBalance({ signal }));
}

/**
 * Resolves when no replica is moving or waiting to move, including the moves that others have requested.
 * @param emptied Once this node has no replica, moves that cannot begin are not awaited.
 */
export async function waitForMoves({ admin }: Client, terminal: Terminal, emptied?: string): Promise<BalanceStatus> {
  const bar = new ProgressBar();
  for (let polls = 1; ; polls++) {
    const status = await admin.describeBalance();
    const { isDone, waitsFor, moves, nodes } = status;
    const isEmpty = nodes.some(({ node, replicas }) => node === emptied && replicas === 0);
    if (isDone || (isEmpty && moves.length === 0 && waitsFor !== undefined)) {
      terminal.clearProgress();
      return status;
    }
    const line = `${bar.next(status)}  ${waitsFor === undefined ? describeLeft(status) : `Waiting: ${waitsFor}`}`;
    if (terminal.showsProgress) terminal.progress(line);
    else if (polls % POLLS_PER_LINE === 0) terminal.info(line);
    await sleep(POLL_MS);
  }
}

/** The cluster knows only what is left, so the total is the most that was ever seen to be left. */
export class ProgressBar {
  #movesMax = 0;
  #bytesMax = 0;
  #share = 0;

  next({ movesLeft, bytesLeft }: Pick<BalanceStatus, 'movesLeft' | 'bytesLeft'>): string {
    if (movesLeft !== undefined && bytesLeft !== undefined) {
      this.#movesMax = Math.max(this.#movesMax, movesLeft);
      this.#bytesMax = Math.max(this.#bytesMax, bytesLeft);
      const left = this.#bytesMax > 0 ? bytesLeft / this.#bytesMax : movesLeft / Math.max(1, this.#movesMax);
      this.#share = Math.max(this.#share, 1 - left);
    }
    const bar = '#'.repeat(Math.floor(this.#share * BAR_CHARS)).padEnd(BAR_CHARS, '-');
    return `[${bar}] ${String(Math.floor(100 * this.#share)).padStart(3)} %`;
  }
}

/** Formats the remaining work: `12 moves and 1.5 GB left`. */
export function describeLeft({ movesLeft, bytesLeft, moves }: BalanceStatus): string {
  if (movesLeft === undefined || bytesLeft === undefined) return `${countOf(moves.length, 'move')} under way`;
  return `${countOf(movesLeft, 'move')} and ${formatBytes(bytesLeft)} left`;
}

/** Formats one move: `n1 -> n5, 40 %`. */
export function describeMove(
  move: ReplicaMove & { bytes?: number | undefined; copiedBytes?: number | undefined },
): string {
  const { from, to, bytes, copiedBytes } = move;
  if (to === undefined) return from === undefined ? 'canceling' : `removing ${from}`;
  const share = bytes && copiedBytes !== undefined ? `, ${Math.floor((100 * copiedBytes) / bytes)} %` : '';
  return `${from === undefined ? 'adding' : `${from} ->`} ${to}${share}`;
}
