/** The examples of docs/databases.md as programs. Only their surroundings are added: the topic, and the mishaps. */
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { toolPath } from '../../../support/tools.ts';

export interface Library {
  /** The heading of its example. */
  readonly name: string;
  /** The row of .ci/tools with its packages. */
  readonly tool: string;
  readonly engine: 'postgres' | 'sqlite';
  /** A function `(db, work)` that calls `work` in the library's own transaction. */
  readonly nest: string;
  /** A handler without a savepoint, if the example's handler has one. */
  readonly write?: string;
  /** What a projection does with that transaction. */
  readonly nesting: 'stores' | 'stops' | 'retries';
}

const PAGE = readFileSync('docs/databases.md', 'utf8');

export function blocksOf(heading: string, language = 'js'): string[] {
  const section = PAGE.split(/^#+ /m).find((text) => text.startsWith(`${heading}\n`))!;
  return [...section.matchAll(new RegExp(`^\`\`\`${language}\n([^]*?)^\`\`\``, 'gm'))].map(([, code]) => code!);
}

export const LIBRARIES: readonly Library[] = [
  {
    name: 'pg',
    tool: 'kysely',
    engine: 'postgres',
    nest: "async (db, work) => { await db.query('BEGIN'); await work(db); await db.query('COMMIT'); }",
    nesting: 'stops',
  },
  {
    name: 'Drizzle',
    tool: 'drizzle',
    engine: 'postgres',
    nest: '(db, work) => drizzle(db).transaction(() => work(db))',
    nesting: 'stops',
  },
  {
    name: 'Kysely',
    tool: 'kysely',
    engine: 'postgres',
    nest: '(db, work) => kysely(db).transaction().execute(() => work(db))',
    nesting: 'stops',
  },
  {
    name: 'Prisma',
    tool: 'prisma-orm',
    engine: 'postgres',
    nest: '(db, work) => prisma({ contract, pg: db }).transaction(() => work(db))',
    nesting: 'stops',
  },
  {
    name: 'Nested transactions',
    tool: 'drizzle',
    engine: 'postgres',
    nest: '(db, work) => transactionOf(db).transaction(() => work(db))',
    write: '(records, db) => transactionOf(db).insert(sales).values(records.map(({ value }) => value))',
    nesting: 'stores',
  },
  {
    name: 'node:sqlite',
    tool: 'better-sqlite3',
    engine: 'sqlite',
    nest: "(db, work) => { db.exec('BEGIN'); work(db); db.exec('COMMIT'); }",
    nesting: 'retries',
  },
  {
    name: 'better-sqlite3',
    tool: 'better-sqlite3',
    engine: 'sqlite',
    nest: '(db, work) => db.transaction(work)(db)',
    nesting: 'stores',
  },
];

const SCHEMA = `
import { integer, pgTable } from 'drizzle-orm/pg-core';
export const sales = pgTable('sales', { id: integer().primaryKey(), total: integer().notNull() });`;

const CONTRACT = `
import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder';
export const contract = defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] }, ({ field, model, type }) => ({
  models: {
    Sale: model('Sale', { fields: { id: field.column(type.Int()).id(), total: field.column(type.Int()) } }).sql({ table: 'sales' }),
  },
}));`;

/** MISHAP selects what happens around the example's handler. The wrappers stay synchronous if that handler is. */
const surroundings = (folder: string, { nest, write = 'handle' }: Library): string => `
import { connect, json } from 'logdrive/client';
process.chdir(${JSON.stringify(folder)});
const { LOGDRIVE_SERVER, MISHAP, TIMEOUT_MS } = process.env;
const client = await connect(LOGDRIVE_SERVER);
(async () => {
  for await (const { kind, error } of client.events()) if (kind === 'batch-failed') console.log('failed:', error.message);
})();
const after = (result, next) => (result instanceof Promise ? result.then(next) : next());
const nest = ${nest};
const mishaps = {
  none: (handle, records, db) => handle(records, db),
  kill: (handle, records, db) => after(handle(records, db), () => process.kill(process.pid, 'SIGKILL')),
  nest: (handle, records, db) => nest(db, (inner) => handle(records, inner)),
  late: (handle, records, db) =>
    Promise.all([
      Promise.reject(new Error('another callback')),
      new Promise((resolve) => setTimeout(resolve, 50))
        .then(() => (${write})(records, db))
        .finally(() => console.log('late write ended')),
    ]),
  catch: (handle, records, db) =>
    after(handle(records, db), () => {
      try {
        return handle(records.slice(0, 1), db)?.catch(() => undefined);
      } catch {}
    }),
};
const orders = {
  project: (options, handle) =>
    client
      .topic('orders', json())
      .project({ ...options, instance: 'only', maxRecords: 10, timeoutMs: Number(TIMEOUT_MS) }, (records, db) =>
        mishaps[MISHAP](handle, records, db),
      ),
};
`;

/** @returns the path of the program. */
export function writeProgram(folder: string, library: Library): string {
  const { name, tool, engine } = library;
  const pool = engine === 'postgres' && name !== 'pg' ? blocksOf('pg')[0]!.split('const projection')[0] : '';
  const source = [surroundings(folder, library), pool, blocksOf(name)[0], 'await projection.done;'].join('\n');
  const client = pathToFileURL(resolve('dist/src/client/index.js')).href;
  const files = {
    'package.json': '{ "type": "module" }',
    'schema.js': SCHEMA,
    'contract.js': CONTRACT,
    'program.js': source.replaceAll("'logdrive/client'", `'${client}'`),
  };
  for (const [file, text] of Object.entries(files)) writeFileSync(join(folder, file), text);
  symlinkSync(toolPath(tool), join(folder, 'node_modules'));
  return join(folder, 'program.js');
}
