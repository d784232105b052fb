/**
 * The rows of one projection in the table `logdrive_cursors`: one for each partition that it has begun, and two without
 * a topic for its group. Only the application deletes rows, together with its tables.
 *
 * Invariant: the row BEGUN commits only while the application's tables have no record of the group. Either the group
 * has no position, which it saves before its first record, or it has never begun in this database.
 *
 * The database proves the latter in two ways: it has no other table, or it has a register that lacks the group. The
 * register is the rows without a projection. Only a group that finds no other table opens it, and each group that
 * begins afterwards is entered. So the first setup in an empty database does not stop the other groups.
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
/** Each query finds a table other than the cursors, in any schema. */
const OTHER_TABLE = {
  postgres: `SELECT 1 FROM pg_class WHERE relkind IN ('r', 'p', 'f') AND relname <> '${TABLE}'
    AND relnamespace NOT IN ('pg_catalog'::regnamespace, 'information_schema'::regnamespace) LIMIT 1`,
  sqlite: `SELECT 1 FROM pragma_table_list WHERE type <> 'view' AND name <> '${TABLE}' AND name NOT GLOB 'sqlite_*'`,
};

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
    const { setup } = this.#parts;
    const group = literal(this.#parts.group);
    // A second process waits here until the first one has committed.
    const claim = (part: number): Work<StoredCursors> =>
      this.#insert(transaction, `VALUES (${group}, '', ${part}, '')`);
    if ((yield* claim(BEGUN)).size > 0) {
      // A group that 0.12.0 has set up has only the rows of its partitions.
      const begun = `SELECT part, cursor FROM ${TABLE} WHERE projection = ${group} AND topic <> '' LIMIT 1`;
      const hasRows = (yield* this.#query(transaction, begun)).size > 0;
      const isNew = yield* this.#register(transaction, group);
      if (hasRows) yield* claim(SET_UP);
      else if (hasPositions && (!isNew || setup === undefined)) throw cursorsLost(this.#parts.group);
    }
    const rows = partitions.map((partition) => `(${this.#key}, ${partition}, '')`);
    const added = yield* this.#insert(transaction, `VALUES ${rows.join(', ')}`);
    if (setup !== undefined && (yield* claim(SET_UP)).size > 0 && added.has(0)) yield* setup(transaction);
    return yield* this.read(transaction);
  }

  /** Enters the group into the register, if there is one. @returns whether it has certainly never begun here. */
  *#register(transaction: T, group: string): Work<boolean> {
    // SQLite has no Boolean type.
    const truth = yield* this.#query(transaction, 'SELECT 0 AS part, CAST(1 = 1 AS text) AS cursor');
    const otherTable = OTHER_TABLE[truth.get(0) === '1' ? 'sqlite' : 'postgres'];
    const isEmpty = (yield* this.#transactions.query(transaction, otherTable)).length === 0;
    if (isEmpty) yield* this.#insert(transaction, "VALUES ('', '', 0, '')");
    const entry = `SELECT '', ${group}, 0, '' FROM ${TABLE} WHERE projection = '' AND topic = ''`;
    return (yield* this.#insert(transaction, entry)).size > 0 || isEmpty;
  }

  /** @returns the rows that were missing. */
  #insert(transaction: T, rows: string): Work<StoredCursors> {
    return this.#query(transaction, `INSERT INTO ${TABLE} ${rows} ON CONFLICT DO NOTHING RETURNING part, cursor`);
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

function cursorsLost(group: string): LogError {
  return fatalError(
    `Group "${group}" has run before, but the table ${TABLE} has no row of it. A schema tool may have dropped that ` +
      'table. The projection has stopped, because it could store records twice. Restore those rows, or empty its ' +
      'tables (drop them if its setup creates them) and delete the group: docs/databases.md#migrations.',
  );
}
