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

  connect({ step, onCommit }: ModelConnection<Row>): ProjectionDatabase<ModelTransaction<Row>> {
    return {
      transaction: async (work) => {
        const transaction = { rows: [], writes: [], epoch: this.#epoch };
        const result = await work(transaction);
        await step('commit');
        this.#replay(transaction, () => this.#db.exec('COMMIT'));
        if (transaction.writes.length > 0) this.#committed.push(transaction);
        onCommit(transaction.rows);
        await step('answer');
        return result;
      },
      query: async (transaction, sql) => {
        await step('query');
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
    for (const { writes } of this.#committed) for (const { sql } of writes) this.#db.exec(sql);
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
