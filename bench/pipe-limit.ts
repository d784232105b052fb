/**
 * Runs limit-pipe.c, which moves the same bytes through the same processes and disks as three nodes, but without
 * protocol, checks and Raft. It requires a C compiler.
 */
import { join } from 'node:path';
import { freePorts } from '../src/tools/crash-lab/free-ports.ts';
import { repositoryRoot } from './machine.ts';
import { ProcessGroup } from './process-group.ts';
import type { BenchContext } from './scenario.ts';

const MEGABYTES = 256;
/** Number of chunks in flight. */
const WINDOW = 8;
const TIMEOUT_MS = 60_000;

/** @returns a function from the size of a chunk to MB/s; undefined without a C compiler. */
export async function buildPipe(
  context: Pick<BenchContext, 'dir' | 'cleanup' | 'log'>,
): Promise<((chunkBytes: number) => Promise<number>) | undefined> {
  const { cleanup, dir } = context;
  const program = join(dir, 'limit-pipe');
  const source = join(repositoryRoot(), 'bench/limit-pipe.c');
  const compiler = { name: 'cc', program: 'cc', args: ['-O2', '-o', program, source, '-lpthread'], cwd: dir };
  try {
    await new ProcessGroup(cleanup, compiler).output(TIMEOUT_MS);
  } catch (error) {
    const { cause } = error as { readonly cause?: NodeJS.ErrnoException };
    if (cause?.code !== 'ENOENT') throw error;
    context.log('no C compiler: limit-pipe.c is skipped');
    return undefined;
  }
  return async (chunkBytes) => {
    const ports = (await freePorts(3)).map(String);
    const args = [String(MEGABYTES), String(chunkBytes / 1024), String(WINDOW), ...ports];
    const stdout = await new ProcessGroup(cleanup, { name: 'limit-pipe', program, args, cwd: dir }).output(TIMEOUT_MS);
    const found = /([\d.]+) MB\/s/.exec(stdout);
    if (found === null) throw new Error(`unexpected output of limit-pipe: ${stdout}`);
    return Number(found[1]);
  };
}
