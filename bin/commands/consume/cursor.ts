/** `--from`, with which a command resumes at a cursor and prints the next one. */
import { LogError } from '../../../src/protocol/index.ts';
import type { Invocation } from '../../cli/command.ts';

/** Runs `write`, and then prints the cursor after the records that it has written, also after a failure. */
export async function printingCursor(
  { terminal }: Invocation,
  cursor: () => string | undefined,
  write: () => Promise<void>,
): Promise<void> {
  try {
    await write();
  } catch (error) {
    if (!LogError.is(error) || error.details.resumeFrom === undefined) throw error;
    const { code, message, details } = error;
    throw new LogError(code, `${message} To do so, use --from ${details.resumeFrom}`, { details });
  } finally {
    await terminal.out.flushed();
    // A closed pipe has dropped records that the cursor has passed.
    if (!terminal.out.isClosed) terminal.warn(`cursor: ${cursor()}`);
  }
}
