/**
 * The rows of one projection in the table `logdrive_cursors`: one for each partition that it has begun, and two without
 * a topic for its group. Only the application deletes rows, together with its tables.
 *
 * Invariant: the row BEGUN commits only while the application's tables have no record of the group. Either the group
 * has no position, which it saves before its first record, or the setup has just created the tables.
 */
import { LogError } from '../../protocol/index.ts';
import { literal } from './databases.ts';
import { fatalError } from './fatal-error.ts';
import type { Transactions, Work } from './transactions.ts';

/** The cursors by partition. A cursor is empty until the projection has found the partition's start. */
export type StoredCursors = ReadonlyMap<number, string>;

export interface CursorTableParts<T> {
  readonly transactions: Transactions<T>;
  readonly group: string;
  readonly topic: string;
  readonly setup: ((transaction: T) => Work<unknown>) | undefined;
  /** Whether the group has a position in any topic. */
  hasPositions(): Promise<boolean>;
}

const TABLE = 'logdrive_cursors';
const COLUMNS =
  'projection text, topic text, part integer, cursor text NOT NULL, PRIMARY KEY (projection, topic, part)';
/** The column `part` of a group's own rows. A topic without a setup may begin the group, so these are two facts. */
const BEGUN = 0;
const SET_UP = 1;

export class CursorTable<T> {
  readonly #parts: CursorTableParts<T>;
  readonly #transactions: Transactions<T>;
  /** The first two columns of the rows, as SQL. */
  readonly #key: string;

  constructor(parts: CursorTableParts<T>) {
    this.#parts = parts;
    this.#transactions = parts.transactions;
    this.#key = `${literal(parts.group)}, ${literal(parts.topic)}`;
  }

  /** Returns all cursors, after it has created the table and the rows of these partitions if they are missing. */
  async load(partitions: readonly number[]): Promise<StoredCursors> {
    const stored = await this.#readOrCreate();
    // A setup runs only together with the row of its topic's partition 0.
    const wanted = [...new Set([0, ...partitions])].sort((a, b) => a - b);
    if (wanted.every((partition) => stored.has(partition))) return stored;
    const hasPositions = await this.#parts.hasPositions();
    return await this.#transactions.run((transaction) => this.#begin(transaction, wanted, hasPositions));
  }

  peek(): Promise<StoredCursors> {
    return this.#transactions.run((transaction) => this.read(transaction), { isReadOnly: true });
  }

  read(transaction: T): Work<StoredCursors> {
    return this.#query(transaction, `SELECT part, cursor FROM ${TABLE} WHERE (projection, topic) = (${this.#key})`);
  }

  /** Changes a cursor if it still has the expected value, and locks its row. @returns whether it had that value. */
  *move(transaction: T, partition: number, from: string, to: string): Work<boolean> {
    const isExpected = `(projection, topic, part) = (${this.#key}, ${partition}) AND cursor = ${literal(from)}`;
    const update = `UPDATE ${TABLE} SET cursor = ${literal(to)} WHERE ${isExpected} RETURNING part, cursor`;
    return (yield* this.#query(transaction, update)).size === 1;
  }

  *#begin(transaction: T, partitions: readonly number[], hasPositions: boolean): Work<StoredCursors> {
    const group = literal(this.#parts.group);
    const insert = (rows: string): Work<StoredCursors> =>
      this.#query(transaction, `INSERT INTO ${TABLE} VALUES ${rows} ON CONFLICT DO NOTHING RETURNING part, cursor`);
    // A second process waits here until the first one has committed.
    function* claim(part: number): Work<boolean> {
      return (yield* insert(`(${group}, '', ${part}, '')`)).size > 0;
    }
    let isLost = false;
    if (yield* claim(BEGUN)) {
      // A group that 0.12.0 has set up has only the rows of its partitions.
      const begun = `SELECT part, cursor FROM ${TABLE} WHERE projection = ${group} AND topic <> '' LIMIT 1`;
      if ((yield* this.#query(transaction, begun)).size > 0) yield* claim(SET_UP);
      else isLost = hasPositions;
    }
    const added = yield* insert(partitions.map((partition) => `(${this.#key}, ${partition}, '')`).join(', '));
    const isSetupDue = this.#parts.setup !== undefined && (yield* claim(SET_UP));
    if (added.has(0) && (isSetupDue || isLost)) yield* this.#setUp(transaction, isLost);
    return yield* this.read(transaction);
  }

  *#setUp(transaction: T, isLost: boolean): Work<void> {
    const { group, setup } = this.#parts;
    const gone = `Group "${group}" has run before, but the table ${TABLE} has no row of it.`;
    try {
      if (setup !== undefined) yield* setup(transaction);
    } catch (cause) {
      throw isLost ? new Error(`${gone} Its setup failed`, { cause }) : cause;
    }
    if (!isLost || (yield* this.#failsIfRepeated(transaction))) return;
    throw fatalError(
      `${gone} A schema tool may have dropped that table. The projection has stopped, because it could store records ` +
        'twice. Restore those rows, or empty its tables and delete the group: docs/databases.md#migrations.',
    );
  }

  /** A setup that also succeeds on existing tables, as with IF NOT EXISTS, does not prove that they are new. */
  *#failsIfRepeated(transaction: T): Work<boolean> {
    const { setup } = this.#parts;
    if (setup === undefined) return false;
    yield* this.#transactions.query(transaction, 'SAVEPOINT logdrive_setup');
    try {
      yield* setup(transaction);
      return false;
    } catch {
      yield* this.#transactions.query(transaction, 'ROLLBACK TO SAVEPOINT logdrive_setup');
      return true;
    }
  }

  /** Reading comes first, because an administrator may have created the table for a user who cannot. */
  async #readOrCreate(): Promise<StoredCursors> {
    const create = (transaction: T): Work<unknown> =>
      this.#transactions.query(transaction, `CREATE TABLE IF NOT EXISTS ${TABLE} (${COLUMNS})`);
    try {
      return await this.peek();
    } catch (error) {
      if (LogError.is(error) && error.code === 'TIMEOUT') throw error;
      // The creation also fails if another process creates the table at the same time.
      const [created] = await Promise.allSettled([this.#transactions.run(create)]);
      return await this.peek().catch((again: unknown) => {
        throw created.status === 'rejected' ? created.reason : again;
      });
    }
  }

  *#query(transaction: T, sql: string): Work<StoredCursors> {
    const rows = (yield* this.#transactions.query(transaction, sql)) as readonly { part: unknown; cursor: string }[];
    return new Map(rows.map(({ part, cursor }) => [Number(part), cursor]));
  }
}
