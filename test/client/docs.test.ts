/** docs/reference/client lists every option, with the default the code has, and no option that is not there. */
import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { CONNECT_DEFAULTS } from '../../src/client/connection/options.ts';
import {
  BATCH_DEFAULTS,
  GROUP_SUBSCRIBE_DEFAULTS,
  RUN_DEFAULTS,
  SUBSCRIBE_DEFAULTS,
} from '../../src/client/consumer/subscription.ts';
import { PRODUCER_DEFAULTS } from '../../src/client/producer/producer-options.ts';
import { READ_DEFAULTS } from '../../src/client/topic/topic.ts';
import { textIn } from '../support/pages.ts';

const ROOT = new URL('../../', import.meta.url);
const DOCUMENT = textIn('docs/reference/client');

/** Option -> default, of the table marked with the name of the interface. */
function documented(name: string): Map<string, string> {
  const [, after = ''] = DOCUMENT.split(`<!-- options: ${name} -->\n`);
  const [table = ''] = after.split('\n\n');
  const rows = table.split('\n').slice(2);
  return new Map(
    rows.map((row) => {
      const [, option = '', fallback = ''] = row.split('|').map((cell) => cell.trim().replaceAll('`', ''));
      return [option, fallback];
    }),
  );
}

/** The members an interface declares in the source. */
function declared(file: string, name: string): string[] {
  const source = readFileSync(new URL(`src/client/${file}`, ROOT), 'utf8');
  const body = source.split(new RegExp(`export interface ${name}\\b[^{]*{`))[1]?.split('\n}')[0] ?? '';
  return [...body.matchAll(/^ {2}readonly (\w+)\?:/gm)].map(([, option = '']) => option);
}

describe.each([
  { name: 'ConnectOptions', file: 'connection/options.ts', defaults: CONNECT_DEFAULTS },
  { name: 'ReconnectOptions', file: 'connection/options.ts', defaults: CONNECT_DEFAULTS },
  { name: 'ProducerOptions', file: 'producer/producer-options.ts', defaults: PRODUCER_DEFAULTS },
  { name: 'SubscribeOptions', file: 'consumer/subscription.ts', defaults: SUBSCRIBE_DEFAULTS },
  { name: 'GroupSubscribeOptions', file: 'consumer/subscription.ts', defaults: GROUP_SUBSCRIBE_DEFAULTS },
  { name: 'BatchOptions', file: 'consumer/subscription.ts', defaults: BATCH_DEFAULTS },
  { name: 'RunOptions', file: 'consumer/subscription.ts', defaults: RUN_DEFAULTS },
  { name: 'ReadOptions', file: 'topic/topic.ts', defaults: READ_DEFAULTS },
])('the table of $name', ({ name, file, defaults }) => {
  test('lists the options of the code, in the same order', () => {
    expect(declared(file, name)).not.toEqual([]);
    expect([...documented(name).keys()]).toEqual(declared(file, name));
  });

  test('has the defaults of the code', () => {
    const table = documented(name);
    const shared = Object.entries(defaults).filter(([option]) => table.has(option));
    expect(shared.length).toBeGreaterThan(0);
    for (const [option, fallback] of shared) {
      expect(`${option}: ${table.get(option)?.replaceAll("'", '')}`).toBe(`${option}: ${String(fallback)}`);
    }
  });
});
