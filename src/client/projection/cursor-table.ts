/**
 * The rows of one projection in the table `logdrive_cursors`: one for each partition that it has begun. The row of
 * partition 0 commits with the application's setup. Only the application deletes rows, together with its tables.
 */
import { LogError } from '../../protocol/index.ts';
import { finishedWork } from '../callbacks/returned-work.ts';
import type { ProjectionDatabase } from './databases.ts';

/** The cursors by partition. A cursor is empty until the projection has found the partition's start. */
export type StoredCursors = ReadonlyMap<number, string>;

const TABLE = 'logdrive_cursors';
const COLUMNS =
  'projection text, topic text, part integer, cursor text NOT NULL, PRIMARY KEY (projection, topic, part)';

export class CursorTable<T> {
  readonly #database: ProjectionDatabase<T>;
  /** The first two columns of the rows, as SQL. */
  readonly #key: string;
  readonly #setup: ((transaction: T) => unknown) | undefined;

  constructor(database: ProjectionDatabase<T>, group: string, topic: string, setup?: (transaction: T) => unknown) {
    this.#database = database;
    this.#key = `${literal(group)}, ${literal(topic)}`;
    this.#setup = setup;
  }

  /** Returns all cursors, after it has created the table and the rows of these partitions if they are missing. */
  async load(partitions: readonly number[]): Promise<StoredCursors> {
    const stored = await this.#readOrCreate();
    const missing = [...new Set([0, ...partitions])].filter((partition) => !stored.has(partition));
    if (missing.length === 0) return stored;
    // Two processes lock the rows in the same order. The second one waits here until the setup has committed.
    const rows = missing.sort((a, b) => a - b).map((partition) => `(${this.#key}, ${partition}, '')`);
    const insert = `INSERT INTO ${TABLE} VALUES ${rows.join(', ')} ON CONFLICT DO NOTHING RETURNING part, cursor`;
    return await this.#database.transaction(async (transaction) => {
      if ((await this.#query(transaction, insert)).has(0)) await finishedWork(this.#setup?.(transaction));
      return await this.read(transaction);
    });
  }

  read(transaction: T): Promise<StoredCursors> {
    return this.#query(transaction, `SELECT part, cursor FROM ${TABLE} WHERE (projection, topic) = (${this.#key})`);
  }

  /** Changes a cursor if it still has the expected value, and locks its row. @returns whether it had that value. */
  async move(transaction: T, partition: number, from: string, to: string): Promise<boolean> {
    const isExpected = `(projection, topic, part) = (${this.#key}, ${partition}) AND cursor = ${literal(from)}`;
    const update = `UPDATE ${TABLE} SET cursor = ${literal(to)} WHERE ${isExpected} RETURNING part, cursor`;
    return (await this.#query(transaction, update)).size === 1;
  }

  /** Reading comes first, because an administrator may have created the table for a user who cannot. */
  async #readOrCreate(): Promise<StoredCursors> {
    const database = this.#database;
    const read = (): Promise<StoredCursors> => database.transaction((transaction) => this.read(transaction));
    const create = async (transaction: T): Promise<unknown> =>
      await database.query(transaction, `CREATE TABLE IF NOT EXISTS ${TABLE} (${COLUMNS})`);
    try {
      return await read();
    } catch (error) {
      if (LogError.is(error) && error.code === 'TIMEOUT') throw error;
      // The creation also fails if another process creates the table at the same time.
      const [created] = await Promise.allSettled([database.transaction(create)]);
      return await read().catch((again: unknown) => {
        throw created.status === 'rejected' ? created.reason : again;
      });
    }
  }

  async #query(transaction: T, sql: string): Promise<StoredCursors> {
    const rows = (await this.#database.query(transaction, sql)) as readonly { part: unknown; cursor: string }[];
    return new Map(rows.map(({ part, cursor }) => [Number(part), cursor]));
  }
}

function literal(text: string): string {
  return `'${text.replaceAll("'", "''")}'`;
}
