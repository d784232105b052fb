/** Every flag of every command goes through the real parser. The commands themselves do not run. */
// @module-tag slow
import { describe, expect, test, vi } from 'vitest';
import { type Command, type Flag, type Flags, GLOBAL_FLAGS, type Invocation } from '../../bin/cli/command.ts';
import { COMMANDS, type LazyCommand } from '../../bin/command-list.ts';
import { IS_LONG } from '../support/amount.ts';
import { type Finished, logdrive } from '../support/command.ts';

interface Row {
  readonly name: string;
  readonly words: readonly string[];
  readonly command: Command;
}

async function rowsOf({ name, usage, load, children = [] }: LazyCommand, parents: string[] = []): Promise<Row[]> {
  const path = [...parents, name];
  const words = [...path, ...(usage.match(/</g) ?? []).map(() => 'x')];
  const own = load === undefined ? [] : [{ name: path.join(' '), words, command: await load() }];
  return [...own, ...(await Promise.all(children.map((child) => rowsOf(child, path)))).flat()];
}

const ROWS = (await Promise.all(COMMANDS.map((lazy) => rowsOf(lazy)))).flat();
const ON = ['--#', '--# true', '--#=true', '--#=TRUE', '--#=yes', '--#=on', '--#=1'];
const OFF = ['--no-#', '--# false', '--#=false', '--#=No', '--#=no', '--#=off', '--#=0'];
const FORMS = [...ON, ...OFF];

const flagsOf = ({ command }: Row): Flags => ({ ...GLOBAL_FLAGS, ...command.flags });

async function parse(
  { words, command }: Row,
  flags: readonly string[],
): Promise<Finished & { got: Invocation | undefined }> {
  const run = vi.spyOn(command, 'run').mockResolvedValue();
  try {
    return { ...(await logdrive([...words, ...flags])), got: run.mock.calls[0]?.[0] };
  } finally {
    run.mockRestore();
  }
}

describe.each(ROWS)('$name', (row) => {
  const flags = flagsOf(row);
  const named = (kind: Flag['kind']): string[] => Object.keys(flags).filter((name) => flags[name]!.kind === kind);
  const written = (form: string, name: string): string[] => form.replace('#', name).split(' ');

  test('a switch is on or off as written, or refused', async () => {
    const switches = named('switch');
    // Each switch of a line has another form. Every command gets each form, and turns each switch on and off. The first
    // command that has a switch also writes that switch in each form.
    const isFirst = switches.some((name) => ROWS.find((other) => flagsOf(other)[name]?.kind === 'switch') === row);
    const step = IS_LONG || isFirst ? 1 : Math.min(switches.length, ON.length);
    for (let first = 0; first < FORMS.length; first += step) {
      const formOf = (name: string): string => FORMS[(first + switches.indexOf(name)) % FORMS.length]!;
      const words = switches.flatMap((name) => written(formOf(name), name));
      const { got, stderr } = await parse(row, words);
      const line = words.join(' ');
      expect(stderr, line).toBe('');
      expect(
        switches.filter((name) => got!.isOn(name)),
        line,
      ).toEqual(switches.filter((name) => ON.includes(formOf(name))));
      expect(got!.terminal.isVerbose, line).toBe(ON.includes(formOf('verbose')));
    }
    const shorts = switches.filter((name) => flags[name]!.short !== undefined);
    const { got } = await parse(
      row,
      shorts.map((name) => `-${flags[name]!.short}=yes`),
    );
    expect(switches.filter((name) => got!.isOn(name))).toEqual(shorts);
    for (const form of ['--#=maybe', '--#=']) {
      const refused = await parse(
        row,
        switches.flatMap((name) => written(form, name)),
      );
      expect([refused.code, refused.got]).toEqual([2, undefined]);
      for (const name of switches) expect(refused.stderr).toContain(`--${name} takes true, yes`);
    }
  });

  test('a repeated flag keeps both values, or names the one that it drops', async () => {
    const twice = (name: string): string[] => [`-${flags[name]!.short ?? `-${name}`}`, 'json', `--${name}=table`];
    const { got, stderr } = await parse(row, [...named('text'), ...named('list')].flatMap(twice));
    for (const name of named('list')) expect(got!.list(name)).toEqual(['json', 'table']);
    for (const name of named('text')) {
      expect(got!.text(name)).toBe('table');
      expect(stderr).toContain(`--${name} takes one value: using 'table', ignoring 'json'.`);
    }
  });
});

const rowOf = (wanted: string): Row => ROWS.find(({ name }) => name === wanted)!;

test.each([
  ['group reset', '--dry-run --no-dry-run', '--dry-run is both on and off'],
  ['group reset', '--no-partition', '--no-partition is ignored'],
  ['queue create', '--history no', "'no' is read as an argument"],
  ['topic ls', '-s http://ada:secret@a -s b', "ignoring 'http://a'"],
])('%s %s causes a warning', async (name, flags, warning) => {
  expect((await parse(rowOf(name), flags.split(' '))).stderr).toContain(warning);
});

test('--help with a value does not run the command', async () => {
  const log = vi.spyOn(console, 'log').mockReturnValue();
  expect(await parse(rowOf('group rm'), ['--help=yes'])).toMatchObject({ code: 0, got: undefined });
  log.mockRestore();
});

test('the flags of a program are not read', async () => {
  const { got } = await parse(rowOf('lock'), ['--', 'ls', '--color=auto']);
  expect(got?.program).toEqual(['ls', '--color=auto']);
});
