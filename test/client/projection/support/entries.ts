/** A projection into SQLite, whose connection a test can break, hold back and roll back. */
import { DatabaseSync } from 'node:sqlite';
import { expect, onTestFinished } from 'vitest';
import {
  type Client,
  type ProjectedRecord,
  type Projection,
  type ProjectionDatabase,
  type ProjectionOptions,
  sqlite,
} from '../../../../src/client/index.ts';
import { type Accounts, startTopic } from '../../support/grown-topic.ts';

export type Options = Partial<ProjectionOptions<DatabaseSync>>;
export type Records = readonly ProjectedRecord<number, string>[];

export function insert(records: Records, db: DatabaseSync): void {
  for (const { key, value, marker } of records) {
    if (marker === 'delete') db.prepare('DELETE FROM entries WHERE key = ?').run(key!);
    else db.prepare('INSERT INTO entries VALUES (?, ?)').run(key!, value);
  }
}

export interface Entries extends Accounts {
  readonly db: DatabaseSync;
  readonly waiting: ProjectionDatabase<DatabaseSync>;
  project(options?: Options, handler?: (records: Records, db: DatabaseSync) => unknown, client?: Client): Projection;
  rows(): { key: string; value: number }[];
  expectExact(): void;
  copy(): () => void;
  through(around: <R>(run: () => Promise<R>) => Promise<R>): ProjectionDatabase<DatabaseSync>;
}

/** The table `entries` gets one row for each record of the topic `accounts`. */
export async function start(partitions = 1): Promise<Entries> {
  const topic = await startTopic(partitions);
  const db = new DatabaseSync(':memory:');
  const database = sqlite(db);
  const running: Projection[] = [];
  onTestFinished(() => Promise.allSettled(running.map((each) => each.drain({ timeoutMs: 100 }))).then(() => {}));
  function project(
    options: Options = {},
    handler: (records: Records, db: DatabaseSync) => unknown = insert,
    client?: Client,
  ) {
    const setup = (): void => db.exec('CREATE TABLE entries (key TEXT, value INTEGER)');
    const projection = topic.open(client).project({ group: "ann's", database, setup, ...options }, handler);
    projection.done.catch(() => undefined);
    running.push(projection);
    return projection;
  }
  const rows = () => db.prepare('SELECT key, value FROM entries').all() as { key: string; value: number }[];
  /** Each record is one row, and the rows of each key are in order. */
  function expectExact(): void {
    const byKey = (a: { key: string }, b: { key: string }): number => a.key.localeCompare(b.key);
    const ordered = rows().sort((a, b) => a.value - b.value);
    expect(ordered.map(({ value }) => value)).toEqual(Array.from({ length: topic.written.count }, (_, at) => at + 1));
    expect(rows().sort(byKey)).toEqual(ordered.sort(byKey));
  }
  /** @returns a function that takes the database back to this moment. */
  function copy(): () => void {
    const tables = ['entries', 'logdrive_cursors'];
    db.exec(tables.map((name) => `CREATE TABLE old_${name} AS SELECT * FROM ${name};`).join(''));
    return () =>
      db.exec(tables.map((name) => `DELETE FROM ${name}; INSERT INTO ${name} SELECT * FROM old_${name};`).join(''));
  }
  /** The database behind a connection that calls `around` with each transaction. */
  const through = (around: <R>(run: () => Promise<R>) => Promise<R>): ProjectionDatabase<DatabaseSync> => ({
    ...database,
    transaction: (work) => around(() => database.transaction(work)),
  });
  /** Like an ORM's adapter, this database accepts an asynchronous handler. */
  const waiting = { ...database, isSynchronous: false };
  return { ...topic, db, waiting, project, rows, expectExact, copy, through };
}
