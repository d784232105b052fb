/** Builds volume.c, which makes the disk of a server as slow as a cloud volume. It requires Linux and a C compiler. */
import { join } from 'node:path';
import { repositoryRoot } from '../machine.ts';
import type { Environment } from '../peers/peer.ts';
import { ProcessGroup } from '../process-group.ts';
import type { BenchContext } from '../scenario.ts';

export interface Volume {
  readonly flushMs: number;
  readonly megabytesPerSecond: number;
  readonly iops: number;
}

/** Prints the duration of the fastest of several durable writes, which use the thread pool as those of a node do. */
const PROBE = `
  import { constants, open } from 'node:fs/promises';
  const file = await open('volume-probe', constants.O_CREAT | constants.O_WRONLY | constants.O_DSYNC);
  let fastestMs = Infinity;
  for (let write = 0; write < 5; write++) {
    const begunMs = performance.now();
    await file.writev([Buffer.alloc(1), Buffer.alloc(1)], 0);
    fastestMs = Math.min(fastestMs, performance.now() - begunMs);
  }
  await file.close();
  console.log(String(fastestMs));
`;

/**
 * @returns the environment variables that give a process such a volume.
 * @throws if Node.js bypasses the library, as it does with io_uring.
 */
export async function buildVolume(
  context: Pick<BenchContext, 'dir' | 'cleanup'>,
  volume: Volume,
): Promise<Environment> {
  const library = join(context.dir, 'volume.so');
  const source = join(repositoryRoot(), 'bench/delays/volume.c');
  const args = ['-O2', '-shared', '-fPIC', '-o', library, source, '-ldl', '-lpthread'];
  await new ProcessGroup(context.cleanup, { name: 'cc', program: 'cc', args, cwd: context.dir }).output();
  const env = {
    LD_PRELOAD: library,
    VOLUME_FLUSH_MS: String(volume.flushMs),
    VOLUME_MEGABYTES: String(volume.megabytesPerSecond),
    VOLUME_IOPS: String(volume.iops),
  };
  const probe = { name: 'probe', program: process.execPath, args: ['--input-type=module', '-e', PROBE], env };
  const output = await new ProcessGroup(context.cleanup, { ...probe, cwd: context.dir }).output();
  if (!(Number.parseFloat(output) >= volume.flushMs)) {
    throw new Error(
      `volume.c does not delay the writes of this Node.js by ${volume.flushMs} ms. The probe wrote: ${output}`,
    );
  }
  return env;
}
