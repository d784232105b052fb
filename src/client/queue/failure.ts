/** What becomes of a job whose handler or step has thrown. Applications can throw anything. */
import { type JobSettlement, shown } from '../../protocol/index.ts';
import { Reject } from './job.ts';

export function settlementOfFailure(error: unknown): Pick<JobSettlement, 'how' | 'reason'> {
  // Not instanceof alone: the class may be that of another copy of this package.
  const isReject = error instanceof Reject || (error as Error | undefined)?.name === 'Reject';
  return { how: isReject ? 'reject' : 'retry', reason: error instanceof Error ? error.message : textOf(error) };
}

/** Also for a value that has no text. */
export function textOf(thrown: unknown): string {
  try {
    return String(thrown);
  } catch {
    return shown(thrown);
  }
}
