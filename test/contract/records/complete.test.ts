/** The table has every interface of the product that can carry a record, and allows only the gaps of the manual. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { COMMANDS, type LazyCommand } from '../../../bin/command-list.ts';
import { OPERATIONS } from '../../../src/protocol/index.ts';
import { MESSAGES } from '../../../src/protocol/messages.ts';
import { Routes, type RoutesWorld } from '../../../src/server/http/routes.ts';
import { APIS } from '../../../src/server/kafka/wire/messages.ts';
import { textIn } from '../../support/pages.ts';
import { ENTRANCES } from './entrances.ts';
import type { Json } from './forms.ts';
import { GAPS, LIST_OF_GAPS } from './gaps.ts';
import { WAYS } from './ways.ts';

const words = (text: string): string[] => text.split(' ');
const commandsOf = (group: string, names: string): string[] =>
  words(names).map((name) => `${`logdrive ${group}`.trim()} ${name}`);

/** Why the table omits an interface. */
const OMITTED: Readonly<Record<string, readonly string[]>> = {
  'carries no content of a record': [
    ...words('answerJob importJobs importAdmission discardLater importUser createTopic setGrowths'),
    'GET /v1/ws',
    'groupSubscription.cursorAfter()',
    ...commandsOf('', 'serve dev console topic group later outbox transaction lock user access cluster cert issuer'),
    ...commandsOf('', 'wal crash-lab check doctor bench completion version'),
    ...commandsOf('queue', 'create set ls info result run drop clean answer resolve rm'),
    ...commandsOf('stream', 'ls info trim close rm'),
    ...commandsOf('schedule', 'ls pause resume resume-restored run rm'),
    ...commandsOf('mirror', 'status reinstate'),
    ...commandsOf('snapshot', 'inspect'),
    ...commandsOf('archive', 'ls verify release'),
  ],
  'reads a store instead of a node, and test/bin/doctor/archive.test.ts compares it with consume': commandsOf(
    'archive',
    'cat',
  ),
  'describes a job for people, and shortens its record': [
    ...words('getJob findJobs admin.getJob() admin.findJobs() workQueue.getJob() workQueue.findJobs()'),
    ...commandsOf('queue', 'job'),
  ],
  'passes on the template of a stored schedule, which is not a record yet': [
    ...words('listSchedules describeSchedule pauseSchedule resumeSchedule runSchedule importSchedules'),
    ...commandsOf('schedule', 'info'),
  ],
  'passes the records of subscription.run() unchanged to its handler': ['topic.project()'],
  'passes its records unchanged to outbox.prepare()': ['outbox.transaction()'],
  'gives only the bytes of a value to another program': ['webhook()', 'logdrive webhook', 'logdrive queue work'],
  'is Durable Streams, which has bytes instead of records, and a conformance suite of its own': words(
    'GET PUT POST DELETE',
  ).map((method) => `${method} /v1/stream/*`),
};

/** The operations that take arbitrary JSON, or whose schemas have the content of a record or a batch. */
function operations(): string[] {
  const { paths, components }: Json = JSON.parse(readFileSync('docs/openapi.json', 'utf8'));
  const hasRecords = (schema: Json, seen = new Set<string>()): boolean => {
    const text = JSON.stringify(schema);
    if (/"(valueBase64|valueBytes|batch|batches)":/.test(text)) return true;
    return [...text.matchAll(/#\/components\/schemas\/(\w+)/g)].some(
      ([, name]) => !seen.has(name!) && hasRecords(components.schemas[name!], seen.add(name!)),
    );
  };
  const described: Json[] = Object.values<Json>(paths).flatMap((methods) => Object.values(methods));
  return Object.entries(OPERATIONS).flatMap(([name, { fields }]) => {
    const takesJson = Object.values(fields).some((type) => /^(json|objects)/.test(type));
    return takesJson || hasRecords(described.find(({ operationId }) => operationId === name)) ? [name] : [];
  });
}

function otherRoutes(): string[] {
  const ofOperations = Object.values(OPERATIONS).map(({ http }): string => http);
  const routes = new Routes({} as RoutesWorld).table.map(({ method, url }) => `${method} ${url}`);
  return routes.filter((route) => !ofOperations.includes(route));
}

const messages = (): string[] =>
  Object.entries(MESSAGES).flatMap(([kind, { frame }]) => (frame.payload === 'none' ? [] : [`message ${kind}`]));

const kafkaApis = (): string[] =>
  APIS.flatMap((api) => (/\["\w+","records"/.test(JSON.stringify(api)) ? [api.name] : []));

/** Nothing says which commands carry records, so all count. A group that is omitted counts as one. */
function commands(list: readonly LazyCommand[] = COMMANDS, parent = 'logdrive'): string[] {
  return list.flatMap(({ name, load, children = [] }) => {
    const path = `${parent} ${name}`;
    if (Object.values(OMITTED).flat().includes(path)) return [path];
    return [...(load ? [path] : []), ...commands(children, path)];
  });
}

/** The methods whose signatures in the API reference, which is generated from the types, have a type with records. */
function clientMethods(): string[] {
  const sections = textIn('docs/reference/api').split(/^#{1,3} /m);
  const codeIn = (section: string): string => (section.match(/^```ts\n[^`]*|^\| `.*?\| .*?\|/gm) ?? []).join();
  const types = new Set(['NewRecord', 'LogRecord', 'PreparedRecord', 'JobRecord', 'ReceivedBatch', 'BatchAppender']);
  const usesType = (section: string): boolean =>
    codeIn(section)
      .match(/\w+/g)
      ?.some((word) => types.has(word)) ?? false;
  const titleOf = (section: string): string => section.slice(0, section.indexOf('\n'));
  for (let count = 0; count < types.size;) {
    count = types.size;
    for (const section of sections) if (usesType(section)) types.add(titleOf(section));
  }
  return [...types].filter((title) => title.endsWith('()'));
}

test('the table has each interface that can carry a record, or a reason why not', () => {
  const inProduct = [operations(), otherRoutes(), messages(), kafkaApis(), commands(), clientMethods()].flat();
  const covered = [...Object.values(ENTRANCES), ...Object.values(WAYS)].flatMap(({ covers }) => covers);
  const listed = [...covered, ...Object.values(OMITTED).flat()];
  expect({
    missing: inProduct.filter((name) => !listed.includes(name)),
    unknown: listed.filter((name) => !inProduct.includes(name)),
  }).toEqual({ missing: [], unknown: [] });
});

test('the gaps are the items of the list in the manual', () => {
  const section = readFileSync(LIST_OF_GAPS.page, 'utf8').split(`# ${LIST_OF_GAPS.heading}\n`)[1]!.split('\n#')[0]!;
  const items = [...section.matchAll(/^- \*\*(.*?)\*\*/gm)].map(([, quote]) => quote);
  expect(items).toEqual(Object.values(GAPS).map(({ quote }) => quote));
});
