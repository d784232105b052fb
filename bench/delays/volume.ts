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

/** @returns the environment variables that give a process such a volume. */
export async function buildVolume(
  context: Pick<BenchContext, 'dir' | 'cleanup'>,
  volume: Volume,
): Promise<Environment> {
  const library = join(context.dir, 'volume.so');
  const source = join(repositoryRoot(), 'bench/delays/volume.c');
  const args = ['-O2', '-shared', '-fPIC', '-o', library, source, '-ldl', '-lpthread'];
  await new ProcessGroup(context.cleanup, { name: 'cc', program: 'cc', args, cwd: context.dir }).output();
  return {
    LD_PRELOAD: library,
    VOLUME_FLUSH_MS: String(volume.flushMs),
    VOLUME_MEGABYTES: String(volume.megabytesPerSecond),
    VOLUME_IOPS: String(volume.iops),
  };
}
