/**
 * A database for projections whose processes can die at any step. SQLite runs the statements on the cursors.
 * Transactions hold no locks: a commit fails if one of its writes would now have another result.
 */
import { DatabaseSync } from 'node:sqlite';
import type { ProjectionDatabase } from '../../src/client/index.ts';

export interface ModelTransaction<Row> {
  /** The rows that the application inserts. */
  readonly rows: Row[];
  readonly writes: { readonly sql: string; readonly result: string }[];
  /** The number of failovers before the transaction began. */
  readonly epoch: number;
  /** Set by a handler that has caught an error. As in PostgreSQL, statements then fail, and COMMIT rolls back. */
  isAborted?: boolean;
}

export interface ModelConnection<Row> {
  /** Takes the time of a step, and may throw or never end. `answer` follows the commit. */
  step(kind: 'query' | 'commit' | 'answer'): Promise<unknown>;
  onCommit(rows: readonly Row[]): void;
}

export class ModelDatabase<Row> {
  #db = new DatabaseSync(':memory:');
  /** The transactions that have written, in the order of their commits. */
  #committed: ModelTransaction<Row>[] = [];
  #epoch = 0;

  get rows(): readonly Row[] {
    return this.#committed.flatMap(({ rows }) => rows);
  }

  get commits(): number {
    return this.#committed.length;
  }

  /** The number of commits after the one that stored the first cursor. */
  get commitsSinceStart(): number {
    const first = this.#committed.findIndex(({ writes }) => writes.some(({ sql }) => sql.startsWith('INSERT')));
    return first < 0 ? 0 : this.commits - first - 1;
  }

  /** Commits what a schema tool does to a table that it does not know. */
  dropCursors(): void {
    const sql = 'DROP TABLE logdrive_cursors';
    this.#db.exec(sql);
    this.#committed.push({ rows: [], writes: [{ sql, result: '[]' }], epoch: this.#epoch });
  }

  connect({ step, onCommit }: ModelConnection<Row>): ProjectionDatabase<ModelTransaction<Row>> {
    return {
      transaction: async (work) => {
        const transaction: ModelTransaction<Row> = { rows: [], writes: [], epoch: this.#epoch };
        const result = await work(transaction);
        await step('commit');
        if (transaction.isAborted === true) return result;
        this.#replay(transaction, () => this.#db.exec('COMMIT'));
        if (transaction.writes.length > 0) this.#committed.push(transaction);
        onCommit(transaction.rows);
        await step('answer');
        return result;
      },
      query: async (transaction, sql) => {
        await step('query');
        if (transaction.isAborted === true) throw new Error('the transaction is aborted');
        const rows = this.#replay(transaction, () => this.#db.prepare(sql).all());
        if (!sql.startsWith('SELECT')) transaction.writes.push({ sql, result: JSON.stringify(rows) });
        return rows;
      },
    };
  }

  /** Switches to a copy that lacks the last commits, and ends the open transactions. */
  failOver(lostCommits: number): void {
    this.#epoch += 1;
    this.#committed = this.#committed.slice(0, Math.max(0, this.#committed.length - lostCommits));
    this.#db.close();
    this.#db = new DatabaseSync(':memory:');
    const statements = this.#committed.flatMap(({ writes }) => writes.map(({ sql }) => sql));
    this.#db.exec(['BEGIN', ...statements, 'COMMIT'].join(';'));
  }

  /** Calls `last` after the transaction's writes, and rolls them back unless it commits. */
  #replay<R>({ writes, epoch }: ModelTransaction<Row>, last: () => R): R {
    if (epoch !== this.#epoch) throw new Error('the database has failed over');
    this.#db.exec('BEGIN');
    try {
      for (const { sql, result } of writes) {
        if (JSON.stringify(this.#db.prepare(sql).all()) !== result) throw new Error('another transaction came first');
      }
      return last();
    } finally {
      if (this.#db.isTransaction) this.#db.exec('ROLLBACK');
    }
  }
}
