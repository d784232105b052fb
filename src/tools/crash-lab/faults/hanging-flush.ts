/**
 * Makes a flush hang by delaying its system call. On the main thread this pauses the whole node. A node with a slow or
 * busy disk flushes nothing there, so the flushes of its thread pool hang instead, and the report says which it was.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import type { Lab } from '../lab.ts';
import type { Evidence, Fault } from './fault.ts';
import { DURABLE_CALLS } from './flush-error.ts';
import { leaderChange } from './kill.ts';

type Role = 'leader' | 'follower';
type Threads = 'main' | 'all';

/** How long the clients write slowly before the fault, so that the nodes begin to flush inline. */
const CALM_MS = 2_000;
/** How long to wait for a flush on the traced threads. */
const FLUSH_WITHIN_MS = 5_000;
/** The delay outlasts the fault: the call continues when strace ends. */
const DELAY_MICROSECONDS = 300_000_000;

/** Runs `meanwhile` while a flush of the process hangs. Returns undefined if none began on these threads. */
async function duringHang(
  pid: number | undefined,
  threads: Threads,
  meanwhile: () => Promise<Evidence>,
): Promise<Evidence | undefined> {
  const args = [...(threads === 'all' ? ['-f'] : []), '-qq', '-s', '0', '-p', String(pid)];
  const inject = ['-e', `trace=${DURABLE_CALLS}`, '-e', `inject=${DURABLE_CALLS}:delay_enter=${DELAY_MICROSECONDS}`];
  const strace = spawn('strace', [...args, ...inject], { stdio: ['ignore', 'ignore', 'pipe'] });
  const straceEnded = once(strace, 'close');
  const hangs = new Promise<boolean>((resolve) => {
    // strace prints a call before it delays it.
    strace.stderr.on('data', (text: Buffer) => /(write\w*|sync)\(\d/.test(String(text)) && resolve(true));
  });
  try {
    const isHanging = await Promise.race([hangs, delay(FLUSH_WITHIN_MS, false, { ref: false })]);
    return isHanging ? await meanwhile() : undefined;
  } finally {
    strace.kill('SIGKILL');
    await straceEnded;
  }
}

async function hang(lab: Lab, role: Role, threads: Threads): Promise<Evidence | undefined> {
  const before = await lab.leadership();
  const { node } = role === 'leader' ? before.leader : lab.random.pick(lab.others(before.leader));
  return duringHang(node.pid, threads, async () => {
    if (role === 'leader') return leaderChange(lab, before);
    await lab.moreAcks(100);
    return { tookEffect: true, detail: `${node.id} hung for at least 100 acknowledgments` };
  });
}

async function hangInlineIfPossible(lab: Lab, role: Role): Promise<Evidence> {
  const inline = await lab.load.withSlowWriters(async () => {
    await delay(CALM_MS);
    return hang(lab, role, 'main');
  });
  if (inline !== undefined) return { ...inline, detail: `inline: ${inline.detail}` };
  const other = (await hang(lab, role, 'all')) ?? { tookEffect: false, detail: 'no flush began' };
  return { ...other, detail: `no inline flush began; on any thread: ${other.detail}` };
}

export const HANGING_FLUSHES: readonly Fault[] = (['leader', 'follower'] as const).map((role) => ({
  name: `hanging inline flush of the ${role}`,
  group: 'flush error',
  needsImages: false,
  events: 1,
  run: (lab) => hangInlineIfPossible(lab, role),
}));
