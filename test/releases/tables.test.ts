/**
 * Every export, command, flag, configuration key, route, metric and error code of the previous release still exists.
 */
import { beforeAll, describe, expect, test } from 'vitest';
import { type Flags, GLOBAL_FLAGS } from '../../bin/cli/command.ts';
import { COMMANDS, type LazyCommand } from '../../bin/command-list.ts';
import { METRICS } from '../../src/base/metrics.ts';
import { loadConfig } from '../../src/config/config.ts';
import { CONFIG_KEYS } from '../../src/config/keys.ts';
import { ERROR_TABLE, OPERATIONS, type OperationName } from '../../src/protocol/index.ts';
import { Routes, type RoutesWorld } from '../../src/server/http/routes.ts';
import { hasReleased, MODULE_PATHS, Released, type Tables } from '../support/released.ts';

/** Routes that are not in the table of operations. */
const OTHER_ROUTES = [
  ...['GET', 'POST'].map((method) => `${method} /v1/topics/:topic/records`),
  'GET /v1/ws',
  'POST /v1/topics/:topic/jobs',
  'POST /v1/topics/:topic/queues/:queue/take',
  ...['GET', 'POST'].map((method) => `${method} /v1/topics/:topic/streams/:stream`),
  ...['GET', 'PUT', 'POST', 'DELETE'].map((method) => `${method} /v1/stream/*`),
];

/** The commands and flags that this release removes on purpose. Each has an upgrade note. */
const REMOVED: readonly string[] = [];
const REMOVED_FIELDS: readonly string[] = [];

/** What `today` lacks. */
function missing(released: readonly string[], today: readonly string[]): readonly string[] {
  expect(released).not.toEqual([]);
  const known = new Set(today);
  return released.filter((each) => !known.has(each));
}

/** One line for each way to type a flag. */
function flagLines(command: string, flags: Flags): readonly string[] {
  return Object.entries(flags).flatMap(([name, { kind, short, env }]) => {
    const spellings = [`--${name}`, ...(short === undefined ? [] : [`-${short}`]), ...(env === undefined ? [] : [env])];
    return spellings.map(
      (spelling) => `${command}: ${spelling} is --${name}, ${kind === 'switch' ? 'without' : 'with'} a value`,
    );
  });
}

/** One line for each name, number of arguments and flag of the commands. */
async function commandLines(commands: readonly LazyCommand[], parent = 'logdrive'): Promise<readonly string[]> {
  const lines: string[] = [];
  for (const listed of commands) {
    const { name, aliases = [], load, children = [] } = listed;
    const path = `${parent} ${name}`;
    lines.push(...[name, ...aliases].map((each) => `${parent} ${each}`), ...(await commandLines(children, path)));
    if (load === undefined) continue;
    const { usage } = listed;
    const { flags } = await load();
    const [required, optional] = [/<[^>]+>/g, /\[[^\]]+\]/g].map((form) => usage.match(form)?.length ?? 0) as [
      number,
      number,
    ];
    const most = required + optional + (usage.includes('..') ? 3 : 0);
    for (let count = required; count <= most; count += 1) lines.push(`${path} with ${count} arguments`);
    lines.push(...flagLines(path, flags));
  }
  return lines;
}

describe.runIf(hasReleased)('of the previous release', () => {
  let released: Released;
  let tables: Tables;

  beforeAll(async () => {
    released = await Released.build();
    tables = await released.tables();
  });

  test('every export exists', async () => {
    const linesOf = (module: object): string[] =>
      Object.entries(module).map(([name, value]) => `${typeof value} ${name}`);
    for (const name of released.modules) {
      const today: object = await import(/* @vite-ignore */ `../../${MODULE_PATHS[name]}.ts`);
      expect(missing(linesOf(await released.module(name)), linesOf(today)), name).toEqual([]);
    }
  });

  test('every command takes its arguments and flags', async () => {
    const lines = await commandLines(tables.COMMANDS);
    const removed = lines.filter((line) => REMOVED.some((prefix) => line.startsWith(prefix)));
    expect(missing(lines, await commandLines(COMMANDS))).toEqual(removed);
    expect(missing(flagLines('all', tables.GLOBAL_FLAGS), flagLines('all', GLOBAL_FLAGS))).toEqual([]);
  });

  test('every configuration key has its flag and variable, and takes the values that it took', () => {
    const today = new Map(CONFIG_KEYS.map((row) => [row.key, row]));
    for (const { key, flag, env, type, range } of tables.CONFIG_KEYS) {
      expect(today.get(key), key).toMatchObject({ flag, env, type });
      const now = today.get(key)!;
      if (type === 'integer') {
        const [[min, max], [minNow, maxNow]] = [range, now.range].map((each) => each.split('..').map(Number)) as [
          number[],
          number[],
        ];
        expect.soft(minNow! <= min! && max! <= maxNow!, `${key}: ${range} within ${now.range}`).toBe(true);
      } else if (now.choices.length > 0)
        expect.soft(now.choices, key).toEqual(expect.arrayContaining(range.split(' | ')));
    }
  });

  test('a configuration file with all defaults loads', () => {
    const defaults = Object.fromEntries(tables.CONFIG_KEYS.map((row) => [row.key, row.default]));
    expect(
      loadConfig({ file: { path: 'logdrive.json', value: JSON.parse(JSON.stringify(defaults)) } }).warnings,
    ).toEqual([]);
  });

  test('every route exists, every operation has its status and fields, and none requires another field', () => {
    const today = new Routes({} as RoutesWorld).table.map(({ method, url }) => `${method} ${url}`);
    const ofOperations = Object.values(tables.OPERATIONS ?? {}).map(({ http }) => http);
    expect(missing([...OTHER_ROUTES, ...ofOperations], today)).toEqual([]);
    const required = (fields: object): string[] =>
      Object.entries(fields).flatMap(([name, type]) => (type.endsWith('?') ? [] : [name]));
    for (const [name, { http, status, fields }] of Object.entries(tables.OPERATIONS ?? {})) {
      const today = OPERATIONS[name as OperationName];
      expect.soft(today, name).toMatchObject({ http, status });
      const kept = Object.keys(fields).filter((field) => !REMOVED_FIELDS.includes(`${name}.${field}`));
      expect.soft(Object.keys(today.fields), name).toEqual(expect.arrayContaining(kept));
      expect.soft(required(fields), name).toEqual(expect.arrayContaining(required(today.fields)));
    }
  });

  test('every metric has its kind, labels and buckets', () => {
    const linesOf = (metrics: Tables['METRICS']): string[] =>
      Object.entries(metrics).flatMap(([name, { kind, labels, buckets = [] }]) =>
        [kind, ...labels.map((label) => `label ${label}`), ...buckets.map((le) => `le ${le}`)].map(
          (what) => `${name}: ${what}`,
        ),
      );
    expect(missing(linesOf(tables.METRICS), linesOf(METRICS))).toEqual([]);
  });

  test('every error code has its HTTP status and exit code', () => {
    const linesOf = (errors: Tables['ERROR_TABLE']): string[] =>
      Object.entries(errors).map(([code, { httpStatus, exitCode }]) => `${code}: ${httpStatus}, exit ${exitCode}`);
    expect(missing(linesOf(tables.ERROR_TABLE), linesOf(ERROR_TABLE))).toEqual([]);
  });
});
