/** The copies and the state that the mirror of a release leaves in its target. */
import { eventually } from '../../support/eventually.ts';
import type { Released } from '../../support/released.ts';
import { runCommand, startCommand, topicFlags } from './commands.ts';
import type { Site } from './site.ts';

interface StatusRow {
  readonly topic: string;
  readonly lagRecords?: number | null;
  /** The mirror of 0.3.0 does not report this time, but stores its report together with the state. */
  readonly stateAtMs?: number | null;
  readonly reportedAtMs?: number | null;
}

/** Runs the mirror of a release, or today's, until the target has the current records and state of the topics. */
export async function mirror(source: Site, target: Site, topics: readonly string[], release?: Released): Promise<void> {
  const startedAtMs = Date.now();
  const to = ['--to', target.servers, ...topicFlags(topics)];
  const running = startCommand(['mirror', '--from', source.servers, ...to], release);
  const isCurrent = ({ lagRecords, stateAtMs, reportedAtMs }: StatusRow): boolean =>
    lagRecords === 0 && ((release?.version === '0.3.0' ? reportedAtMs : stateAtMs) ?? 0) >= startedAtMs;
  const hasCaughtUp = async (): Promise<boolean> => {
    const rows: StatusRow[] = JSON.parse(await runCommand(['mirror', 'status', '--output', 'json', ...to], release));
    const behind = topics.filter((topic) => !rows.some((row) => row.topic === topic));
    behind.push(...rows.filter((row) => !isCurrent(row)).map(({ topic }) => topic));
    if (behind.length > 0) throw new Error(`${behind} are behind; the mirror said: ${running.stderr}`);
    return true;
  };
  try {
    await eventually(hasCaughtUp, { what: `the mirror of ${release?.version ?? 'today'}`, pollMs: 1_000 });
  } finally {
    // After SIGKILL, the next mirror would wait ten seconds for the lock.
    running.process.kill('SIGTERM');
    await running.finished();
  }
}

export async function promote(target: Site, topics: readonly string[]): Promise<void> {
  await runCommand(['mirror', 'promote', '--to', target.servers, ...topicFlags(topics)]);
}
