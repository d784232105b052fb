/** Ends a command with an error if it had to leave out a part of its work, after it has done the rest. */
import { countOf } from '../../src/base/format.ts';
import type { Invocation } from './command.ts';

/** @param work Calls `omit` with a description of each part that it leaves out. */
export async function failIfOmitted(
  { terminal }: Pick<Invocation, 'terminal'>,
  work: (omit: (line: string) => void) => Promise<void>,
): Promise<void> {
  const omitted = new Set<string>();
  await work((line) => {
    omitted.add(line);
    terminal.warn(line);
  });
  const [first] = omitted;
  if (first === undefined) return;
  throw new Error(
    `The topics are in use, but lack ${countOf(omitted.size, 'part')} of their state. The first: ${first}`,
  );
}
