/** Commands that are run in the container of a node use its variables, and each help text has only its own flags. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { COMMANDS } from '../../bin/command-list.ts';
import { logdrive } from '../support/command.ts';
import { runProgram } from './support/command-line.ts';

test('doctor and bench fsync examine LOGDRIVE_DATA_DIR', async (context) => {
  const dir = await mkdtemp(join(tmpdir(), 'logdrive-doctor-'));
  context.onTestFinished(() => rm(dir, { recursive: true }));
  const env = { LOGDRIVE_DATA_DIR: dir, LOGDRIVE_RAFT__ELECTION_MS_MIN: '20s' };
  const doctor = await logdrive(['doctor', '--duration', '100ms', '--output', 'json'], { env });
  expect(JSON.parse(doctor.stdout.toString()).directory).toBe(dir);
  const missing = join(dir, 'missing');
  const bench = await logdrive(['bench', 'fsync', '--duration', '100ms'], { env: { LOGDRIVE_DATA_DIR: missing } });
  expect(bench.stderr).toContain(`the disk of ${dir} `);
});

test.for(COMMANDS.filter(({ load, children }) => load !== undefined && children !== undefined))(
  'the help of a subcommand of $name has its own flags, and none of its parent',
  async (parent) => {
    const visibleFlags = async ({ load }: typeof parent): Promise<string[]> =>
      Object.entries((await load!()).flags).flatMap(([name, { isHidden }]) => (isHidden ? [] : [name]));
    const helpFlags = async (...words: string[]): Promise<string[]> => {
      const help = (await runProgram([...words, '--help'])).stdout.toString();
      return [...help.matchAll(/^ +(?:-\w, )?--([a-z-]+) /gm)].map(([, name]) => name!);
    };
    const early = await logdrive([parent.name, '--plaintext', parent.children![0]!.name]);
    expect(early.stderr).toContain(`${parent.name} ${parent.children![0]!.name} --help`);
    const global = await helpFlags();
    for (const command of [parent, ...parent.children!]) {
      const flags = await helpFlags(parent.name, ...(command === parent ? [] : [command.name]));
      expect(flags.sort(), command.name).toEqual([...global, ...(await visibleFlags(command))].sort());
    }
  },
);
