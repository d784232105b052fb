/**
 * The application of the scenario `event-store`, in a process of its own for each store. It runs the tasks that its
 * parent sends, and checks every result. A failure ends the process.
 */
import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { PeersDir } from '../peers/peers-dir.ts';
import { median } from '../statistics.ts';
import { openEmmett } from './emmett.ts';
import { openLogdrive } from './logdrive.ts';
import { AREAS, type Area, type Projecting, type SqlPool } from './store.ts';

export interface Settings {
  /** The node. Without it, the store is Emmett. */
  readonly server: string | undefined;
  /** The URL of PostgreSQL, without a database. */
  readonly postgres: string;
  readonly peersDir: string;
  readonly carts: number;
}

export type Task =
  | { readonly kind: 'fill' | 'rebuild' | 'stop' }
  /** The commands go round the first `carts` carts. There are at least `least` of them. */
  | { readonly kind: 'commands'; readonly callers: number; readonly carts: number; readonly least?: number }
  | { readonly kind: 'loads' }
  | { readonly kind: 'rows'; readonly isInline: boolean };

export interface Done {
  readonly operations: number;
  /** The median time of an operation, if the task has pauses. */
  readonly eachMs?: number;
}

const EVENTS_PER_CART = 20;
const LONG_STREAM = 'show';
const LONG_EVENTS = 10_000;
const REBUILT_EVENTS = 4_000;
const REBUILT_CARTS = 200;
/** A prime step, so that consecutive commands read distant parts of the store. */
const CART_STEP = 677;
const REBUILD_POLL_MS = 50;
const ROW_POLL_MS = 2;
/** Commands come at random moments of a consumer's polling interval. */
const ROW_PAUSE_MS_MAX = 200;
const ROWS_MIN = 5;

const settings = JSON.parse(process.argv[2]!) as Settings;
const tools = new PeersDir(settings.peersDir);
const urlOf = (database: string): string => `${settings.postgres}/${database}`;
const { Pool } = (await tools.load<{ default: { Pool: new (options: object) => SqlPool } }>('pg')).default;
const poolOf = (database: string): SqlPool => new Pool({ connectionString: urlOf(database) });
const pools = { carts: poolOf('carts'), rebuilt: poolOf('rebuilt'), live: poolOf('live') };
if (settings.server === undefined) {
  const admin = poolOf('postgres');
  for (const area of AREAS) await admin.query(`CREATE DATABASE ${area}`);
}
const store = await (settings.server === undefined
  ? openEmmett(tools, urlOf, pools)
  : openLogdrive(settings.server, pools));

const items = Array<number>(settings.carts).fill(EVENTS_PER_CART);
let commands = 0;
let tables = 0;
let projecting: Projecting | undefined;

/** The events of the long stream are spread evenly between those of the carts. */
async function fill(): Promise<Done> {
  const streams: string[] = [];
  const total = settings.carts * EVENTS_PER_CART;
  for (let at = 0, long = 0; at < total; at++) {
    streams.push(`cart-${at % settings.carts}`);
    for (; long * total < (at + 1) * LONG_EVENTS; long++) streams.push(LONG_STREAM);
  }
  await store.fill('carts', streams);
  await store.fill(
    'rebuilt',
    Array.from({ length: REBUILT_EVENTS }, (_, at) => `cart-${at % REBUILT_CARTS}`),
  );
  await store.fill('live', []);
  return { operations: streams.length + REBUILT_EVENTS };
}

async function repeat(callers: number, ms: number, least: number, operation: () => Promise<void>): Promise<Done> {
  const untilMs = performance.now() + ms;
  let operations = 0;
  const caller = async (): Promise<void> => {
    while (operations < least || performance.now() < untilMs) {
      operations += 1;
      await operation();
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return { operations };
}

async function command(carts: number): Promise<void> {
  const cart = (commands++ * CART_STEP) % carts;
  assert.equal(await store.command(`cart-${cart}`), items[cart]!++);
}

async function startProjection(area: Area, isInline: boolean): Promise<string> {
  const table = `items_${process.pid}_${tables++}`;
  await pools[area].query(`CREATE TABLE ${table} (cart text PRIMARY KEY, items integer)`);
  projecting = await store.project(area, table, isInline);
  return table;
}

async function rebuild(): Promise<Done> {
  const table = await startProjection('rebuilt', false);
  for (;;) {
    const sum = Number((await pools.rebuilt.query(`SELECT sum(items) FROM ${table}`)).rows[0]!.sum);
    assert(sum <= REBUILT_EVENTS, 'no event is counted twice');
    if (sum === REBUILT_EVENTS) return { operations: sum };
    await delay(REBUILD_POLL_MS);
  }
}

/** Measures the time from the start of a command until a query has returned its row. */
async function rows(isInline: boolean, ms: number): Promise<Done> {
  const table = await startProjection('live', isInline);
  const timesMs: number[] = [];
  const toRow = async (): Promise<void> => {
    if (!isInline) await delay(Math.random() * ROW_PAUSE_MS_MAX);
    const cart = `${table}-${timesMs.length}`;
    const startMs = performance.now();
    const isKnown = await projecting!.command(cart);
    while ((await pools.live.query(`SELECT 1 FROM ${table} WHERE cart = $1`, [cart])).rows.length === 0) {
      assert(!isKnown, 'the row exists once the store says so');
      await delay(ROW_POLL_MS);
    }
    timesMs.push(performance.now() - startMs);
  };
  // The first command waits until the projection has caught up.
  await toRow();
  return { ...(await repeat(1, ms, ROWS_MIN, toRow)), eachMs: median(timesMs.slice(1)) };
}

async function run(task: Task, ms: number): Promise<Done> {
  switch (task.kind) {
    case 'fill':
      return fill();
    case 'commands':
      return repeat(task.callers, ms, task.least ?? 1, () => command(task.carts));
    case 'loads':
      return repeat(1, ms, 1, async () => assert.equal(await store.load(LONG_STREAM), LONG_EVENTS));
    case 'rebuild':
      return rebuild();
    case 'rows':
      return rows(task.isInline, ms);
    case 'stop':
      await projecting?.stop();
      projecting = undefined;
      return { operations: 0 };
  }
}

process.on('message', async ({ task, ms }: { readonly task: Task; readonly ms: number }) => {
  process.send!(await run(task, ms));
});
process.on('disconnect', () => process.exit());
process.send!({ operations: 0 });
