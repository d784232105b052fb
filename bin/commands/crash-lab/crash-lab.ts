/**
 * `logdrive crash-lab`: tests logdrive with real processes, files and faults on this machine. Exit code 0 if every
 * guarantee was kept and every planned fault took effect.
 */
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { UsageError } from '../../../src/base/usage-error.ts';
import { type FaultGroup, GROUPS } from '../../../src/tools/crash-lab/faults/fault.ts';
import type { Goals } from '../../../src/tools/crash-lab/plan.ts';
import { isGood, renderReport } from '../../../src/tools/crash-lab/report.ts';
import type { Command, Flags, Invocation } from '../../cli/command.ts';
import { EXIT_OTHER, ExitError } from '../../cli/exit.ts';
import { executable } from '../dev/node-process.ts';
import { runLab } from './run.ts';

const FLAGS: Flags = {
  minutes: {
    kind: 'text',
    description: 'Start no new cluster after this many minutes.',
    placeholder: 'M',
    defaultText: '5',
  },
  episodes: { kind: 'text', description: 'Maximum number of clusters to run in sequence.', placeholder: 'N' },
  seed: {
    kind: 'text',
    description: 'Seed of the first cluster; it increases by 1 for each further cluster.',
    placeholder: 'S',
    defaultText: '1',
  },
  groups: {
    kind: 'text',
    description: `Groups of faults, separated by commas: ${GROUPS.join(', ')}.`,
    placeholder: 'A,B',
  },
  fault: { kind: 'text', description: 'Only faults whose name contains this text.', placeholder: 'TEXT' },
  pack: { kind: 'switch', description: 'Compress sealed segments on the nodes.' },
  archive: { kind: 'switch', description: 'Add a topic whose records move to an archive in a folder.' },
  goals: {
    kind: 'text',
    description: 'Stop early once these groups reach these event counts. Their faults run first.',
    placeholder: 'A=N,B=N',
  },
  acks: { kind: 'text', description: 'With --goals: minimum number of acknowledged records.', placeholder: 'N' },
  out: { kind: 'text', description: 'Directory for the report, histories and logs.', placeholder: 'DIR' },
  ledger: { kind: 'text', description: 'Append the report to this file as one line.', placeholder: 'FILE' },
};

export const crashLab: Command = {
  flags: FLAGS,
  examples: [['$0 crash-lab --minutes 10 --seed 7', 'ten minutes of crashes, network failures and damaged files']],
  run: async (invocation) => {
    const { terminal } = invocation;
    const report = await runLab({
      executable: executable(),
      minutes: positive(invocation, 'minutes')!,
      episodes: positive(invocation, 'episodes') ?? Number.MAX_SAFE_INTEGER,
      seed: positive(invocation, 'seed')!,
      groups: invocation.text('groups')?.split(',').map(parseGroup) ?? GROUPS,
      fault: invocation.text('fault') ?? '',
      isPacking: invocation.isOn('pack'),
      isArchiving: invocation.isOn('archive'),
      goals: parseGoals(invocation.text('goals')),
      acks: positive(invocation, 'acks') ?? 0,
      out: resolve(invocation.text('out') ?? join(tmpdir(), 'logdrive-crash-lab')),
      ledger: invocation.text('ledger'),
      log: (line) => terminal.info(line),
    });
    terminal.out.writeText(renderReport(report));
    if (!isGood(report)) throw new ExitError(EXIT_OTHER);
  },
};

function positive(invocation: Invocation, flag: string): number | undefined {
  const text = invocation.text(flag);
  if (text === undefined) return undefined;
  if (!(Number(text) > 0)) throw new UsageError(`--${flag} must be a number above 0, not '${text}'`);
  return Number(text);
}

function parseGroup(text: string): FaultGroup {
  const group = GROUPS.find((each) => each === text);
  if (group === undefined) throw new UsageError(`unknown group '${text}'; known groups: ${GROUPS.join(', ')}`);
  return group;
}

function parseGoals(text: string | undefined): Goals {
  const goals = (text ?? '').split(',').filter((each) => each !== '');
  return new Map(
    goals.map((goal) => {
      const [name = '', count] = goal.split('=');
      if (!(Number(count) > 0)) throw new UsageError(`--goals must be GROUP=COUNT, not '${goal}'`);
      return [parseGroup(name), Number(count)] as const;
    }),
  );
}
