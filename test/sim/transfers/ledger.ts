/**
 * The oracle of transactions. Each transfer in an input partition becomes a debit, a credit and a receipt, whose values
 * name the attempt that made them. The ledger compares those attempts with the committed logs:
 * - One attempt of each transfer arrives. Its outputs arrive once, in the order of their input partition.
 * - Nothing arrives of an attempt that was not committed, or whose commit was refused.
 * - A saved position and an acknowledged commit follow all their outputs, and a position never goes back.
 * - A new owner of a partition starts after the last output of its predecessors.
 * - An attempt arrives whole or not at all. That includes an idle attempt, whose outputs advance no position.
 * The only exceptions are the excuses of kafka-leftovers.ts.
 */

export interface Transfer {
  readonly partition: number;
  readonly offset: number;
  /** The two accounts, or VOID. */
  readonly value: string;
}

/** A transfer without outputs. */
export const VOID = 'void';

export interface Output {
  readonly target: 'accounts' | 'receipts' | 'audit';
  readonly key: string;
  readonly value: string;
  readonly transfer: Omit<Transfer, 'value'>;
  /** The offset that a Produce response has predicted. */
  offsetMin: number;
}

export interface Owner {
  readonly name: string;
  /** When it was told that it may work on its partitions. */
  readonly sinceMs: number;
}

export interface Attempt {
  readonly owner: Owner;
  readonly outputs: readonly Output[];
  /** Whether it handles no transfer. Its outputs then name the last transfer before the position that it repeats. */
  readonly isIdle: boolean;
  /** Whether a commit was requested, and has not been refused. */
  mayArrive: boolean;
}

/** The content of aborted attempts that the commit of another attempt may include. */
export interface Excuse {
  readonly outputs: readonly Output[];
  readonly positions: readonly (readonly [partition: number, next: number])[];
}

export interface Arrival {
  /** The topic and partition. */
  readonly place: string;
  readonly offset: number;
  readonly value: string;
  readonly atMs: number;
}

export class Ledger {
  /** Whether the audit topic may have been deleted, which drops its part of a commit. */
  mayDropAudit = false;
  /** How many outputs and positions were excused. */
  excused = 0;
  readonly #report: (kind: string, text: string) => void;
  readonly #positions: Map<number, number>;
  readonly #made = new Map<string, { readonly attempt: Attempt; readonly output: Output }>();
  readonly #arrived = new Set<Output>();
  /** By transfer, the attempt that has arrived. */
  readonly #winners = new Map<string, Attempt | typeof VOID>();
  /** By target partition and input partition. */
  readonly #latest = new Map<string, Output>();
  /** By input partition, the owner and time of the latest output. */
  readonly #writers = new Map<number, { readonly name: string; readonly atMs: number }>();
  readonly #excuses = new Map<Attempt, Excuse>();
  readonly #excusedOutputs = new Set<Output>();
  #attempts = 0;

  /** @param positions Where the group starts in each input partition. */
  constructor(report: (kind: string, text: string) => void, positions: ReadonlyMap<number, number> = new Map()) {
    this.#report = report;
    this.#positions = new Map(positions);
  }

  positionOf(partition: number): number {
    return this.#positions.get(partition) ?? 0;
  }

  begin(owner: Owner, transfers: readonly Transfer[], isAudited: boolean, valueBytes: number): Attempt {
    this.#attempts += 1;
    const outputs = transfers.flatMap((transfer): Output[] => {
      if (transfer.value === VOID) {
        this.#winners.set(idOf(transfer), VOID);
        return [];
      }
      const [from, to] = transfer.value.split(' ') as [string, string];
      const output = (what: string, target: Output['target'], key: string): Output => {
        const value = `${what} of ${idOf(transfer)} by attempt ${this.#attempts}`.padEnd(valueBytes);
        return { target, key, value, transfer, offsetMin: 0 };
      };
      return [
        output('debit', 'accounts', from),
        output('credit', 'accounts', to),
        output('receipt', 'receipts', from),
        ...(isAudited ? [output('audit', 'audit', from)] : []),
      ];
    });
    return this.#remember({ owner, outputs, isIdle: false, mayArrive: false });
  }

  /** Begins an attempt that writes a statement of each account, while the position of `partition` stays at `next`. */
  beginIdle(owner: Owner, partition: number, next: number, accounts: readonly string[]): Attempt {
    this.#attempts += 1;
    const transfer = { partition, offset: next - 1 };
    const outputs = accounts.map((key): Output => {
      const value = `statement of ${key} after ${idOf(transfer)} by attempt ${this.#attempts}`;
      return { target: 'accounts', key, value, transfer, offsetMin: 0 };
    });
    return this.#remember({ owner, outputs, isIdle: true, mayArrive: false });
  }

  #remember(attempt: Attempt): Attempt {
    for (const output of attempt.outputs) this.#made.set(output.value, { attempt, output });
    return attempt;
  }

  /** The excuse holds while the attempt may arrive. */
  excuse(attempt: Attempt, excuse: Excuse): void {
    this.#excuses.set(attempt, excuse);
  }

  #isExcused(isCovered: (excuse: Excuse) => boolean): boolean {
    const isExcused = [...this.#excuses].some(([{ mayArrive }, excuse]) => mayArrive && isCovered(excuse));
    if (isExcused) this.excused += 1;
    return isExcused;
  }

  onArrival({ place, offset, value, atMs }: Arrival): void {
    const report = (kind: string, text: string): void =>
      this.#report(kind, `"${value.trim()}" at ${place}@${offset} ${text}`);
    const { attempt, output } = this.#made.get(value) ?? {};
    if (attempt?.mayArrive !== true || output === undefined) {
      const isFirst = output !== undefined && !this.#excusedOutputs.has(output);
      if (isFirst && this.#isExcused(({ outputs }) => outputs.includes(output))) this.#excusedOutputs.add(output);
      else report('aborted-output', 'was not committed');
      return;
    }
    const { owner, outputs } = attempt;
    const { transfer, offsetMin } = output;
    const winner = attempt.isIdle ? attempt : (this.#winners.get(idOf(transfer)) ?? attempt);
    if (winner !== attempt || this.#arrived.has(output)) report('duplicate', 'repeats a transfer');
    if (!attempt.isIdle) this.#winners.set(idOf(transfer), winner);
    this.#arrived.add(output);
    if (offset < offsetMin) report('high-prediction', `was predicted at ${offsetMin}`);

    const route = `${place} ${transfer.partition}`;
    const before = this.#latest.get(route) ?? output;
    if (before.transfer.offset > transfer.offset || outputs.indexOf(before) > outputs.indexOf(output))
      report('reordered', `follows "${before.value.trim()}"`);
    this.#latest.set(route, output);

    const writer = this.#writers.get(transfer.partition);
    if (writer !== undefined && writer.name !== owner.name && writer.atMs > owner.sinceMs)
      report('early-owner', `has an owner that started ${writer.atMs - owner.sinceMs} ms before its predecessor ended`);
    this.#writers.set(transfer.partition, { name: owner.name, atMs });
  }

  onPosition(partition: number, next: number): void {
    const before = this.positionOf(partition);
    if (next < before) this.#report('lost-position', `partition ${partition} went back from ${before} to ${next}`);
    const hasPosition = ({ positions }: Excuse): boolean =>
      positions.some(([at, to]) => at === partition && to === next);
    for (let offset = before; offset < next; offset += 1) {
      const id = idOf({ partition, offset });
      const winner = this.#winners.get(id);
      if (winner === undefined && !this.#isExcused(hasPosition))
        this.#report('lost-output', `the position has passed ${id}, which has no output`);
      if (winner !== undefined && winner !== VOID) this.#expectWhole(winner, 'its position is saved');
    }
    this.#positions.set(partition, next);
  }

  onAcknowledged(attempt: Attempt): void {
    this.#expectWhole(attempt, 'its commit was acknowledged');
    const unsaved = attempt.outputs.find(({ transfer }) => transfer.offset >= this.positionOf(transfer.partition));
    if (unsaved !== undefined)
      this.#report('lost-position', `the commit of ${idOf(unsaved.transfer)} was acknowledged without its position`);
  }

  onRefused(attempt: Attempt): void {
    attempt.mayArrive = false;
    const arrived = attempt.outputs.find((output) => this.#arrived.has(output));
    if (arrived !== undefined)
      this.#report('aborted-output', `"${arrived.value.trim()}" has arrived, although its commit was refused`);
  }

  /** No position shows that an unacknowledged idle attempt is torn, so this is checked after all commits have ended. */
  onEnd(): void {
    const arrived = new Set(Array.from(this.#arrived, ({ value }) => this.#made.get(value)!.attempt));
    for (const attempt of arrived) this.#expectWhole(attempt, 'another output of its attempt has');
  }

  #expectWhole({ outputs }: Attempt, reason: string): void {
    const lost = outputs.find((one) => !this.#arrived.has(one) && !(one.target === 'audit' && this.mayDropAudit));
    if (lost !== undefined) this.#report('lost-output', `"${lost.value.trim()}" has not arrived, although ${reason}`);
  }
}

function idOf({ partition, offset }: Omit<Transfer, 'value'>): string {
  return `${partition}@${offset}`;
}
