/** The server processes of one system: started and checked together, killed and restarted one by one. */

import { ProcessGroup } from '../process-group.ts';
import type { BenchContext } from '../scenario.ts';
import type { RunningPeer } from './peer.ts';

export interface Readiness {
  /** Returns true if the server with this number is ready. */
  isReady(at: number): () => Promise<boolean>;
  readonly timeoutMs: number;
}

export interface Servers {
  readonly look: RunningPeer['look'];
  /** How nodes are killed and restarted. */
  readonly failover: Required<Pick<RunningPeer, 'killNode' | 'restartNode'>>;
}

/** Waits until all servers are ready. @throws with the output of a server that is not. */
export async function startServers(
  context: BenchContext,
  processes: readonly ProcessGroup[],
  readiness: Readiness,
): Promise<Servers> {
  for (const each of processes) each.start();
  context.log(`${processes.map((each) => `${each.name} runs as ${each.pid}`).join(', ')}`);
  const becomesReady = (at: number): Promise<void> => processes[at]!.ready(readiness.isReady(at), readiness.timeoutMs);
  await Promise.all(processes.map((_, at) => becomesReady(at)));
  return {
    look: () => Promise.all(processes.map(async (each) => ({ name: each.name, sample: await each.sample() }))),
    failover: {
      killNode: (at) => processes[at]!.kill(),
      async restartNode(at) {
        processes[at]!.start();
        await becomesReady(at);
      },
    },
  };
}

/** Returns the first version number in the output of a program. */
export async function versionOf(context: BenchContext, program: string): Promise<string> {
  const name = `${program} --version`;
  const asked = new ProcessGroup(context.cleanup, { name, program, args: ['--version'], cwd: context.dir });
  const output = await asked.output();
  const version = /\d+\.\d+(\.\d+)?/.exec(output)?.[0];
  if (version === undefined) throw new Error(`${asked.name} printed no version: ${output}`);
  return version;
}
