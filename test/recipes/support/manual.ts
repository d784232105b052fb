/** Runs the code of the manual as it is printed. */
import { readFileSync } from 'node:fs';
import { json } from '../../../src/client/index.ts';
import { runExample } from '../../client/support/document-examples.ts';
import type { App, Order } from './recipe.ts';

type Records = readonly { readonly value: Order }[];

export const valuesOf = (records: Records): Order[] => records.map(({ value }) => value);

/** The first block of code after a heading. */
export function blockOf(page: string, heading: string): string {
  const section = readFileSync(page, 'utf8').split(`# ${heading}\n`)[1];
  const code = section?.match(/^```[jt]s\n([\s\S]*?)^```/m)?.[1];
  if (code === undefined) throw new Error(`${page} has no code under "${heading}"`);
  return code;
}

/** A program of docs/examples, as its main module. */
export function programOf(file: string): string {
  const code = readFileSync(`docs/examples/${file}`, 'utf8');
  return code.replaceAll(/^export /gm, '').replace('import.meta.filename', 'process.argv[1]');
}

/** @param scope What the code finds by name, besides the names that most examples use. */
export function follow(app: App, code: string, scope: object = {}): Promise<void> {
  // The client belongs to the process, which may run the code again.
  const client = new Proxy(app.client, {
    get(target, name: keyof App['client']) {
      const member = name === 'close' ? () => {} : target[name];
      return typeof member === 'function' ? member.bind(target) : member;
    },
  });
  return runExample(code, {
    client,
    connect: () => client,
    json,
    orders: app.orders,
    process: { env: {}, argv: [], once: () => {} },
    console: { log: () => {}, error: () => {} },
    handle: (record: Records[number]) => app.handle([record.value]),
    insert: (records: Records) => app.handle(valuesOf(records)),
    ...scope,
  });
}
