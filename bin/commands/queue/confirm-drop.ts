/** Counts the jobs of `logdrive queue drop --state` before they are dropped. */

import { escapeControls } from '../../../src/base/control-characters.ts';
import { countOf } from '../../../src/base/format.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import { type SelectionOptions, selectJobs } from '../../../src/client/admin/job-selection.ts';
import type { Client, JobFilter } from '../../../src/client/index.ts';
import type { Invocation } from '../../cli/command.ts';
import { askForName } from '../topic-remove.ts';
import { namesOf } from './queue.ts';

const ERRORS_SHOWN_MAX = 10;

/**
 * On a terminal, the user confirms the count.
 * @returns the filter of the drop, which names the counted jobs if there was a count.
 * @throws UsageError unless the drop is confirmed.
 */
export async function confirmDrop(
  invocation: Invocation,
  { admin }: Client,
  selection: SelectionOptions,
): Promise<JobFilter> {
  const { terminal, process } = invocation;
  const { state, olderThanMs, newerThanMs } = selection;
  // The node refuses an age filter for other jobs than dead ones.
  const isRefused = state !== 'dead' && (olderThanMs ?? newerThanMs) !== undefined;
  if (invocation.isOn('yes') || isRefused || process.stdin.isTTY !== true) return selection;
  const [topic, queue] = namesOf(invocation);
  const { jobs, errors, undecided } = await selectJobs(admin, topic, queue, selection, Date.now());
  const common = [...errors].filter(([error]) => error !== '').sort(([, a], [, b]) => b - a);
  for (const [error, count] of common.slice(0, ERRORS_SHOWN_MAX)) {
    terminal.info(`${countOf(count, 'job')}: ${escapeControls(error)}`);
  }
  if (undecided > 0) {
    const what = `The list lacks the whole error of ${countOf(undecided, 'other job')}, which this command keeps.`;
    terminal.caution(`${what} With --yes, the nodes search the dead letters too.`);
  }
  if (jobs.length > 0) {
    const question = `Drop ${countOf(jobs.length, `${state} job`)}? This cannot be undone.`;
    const answer = await askForName(invocation, question, 'the name of the queue');
    if (answer !== queue) throw new UsageError(`nothing was dropped: the name typed was '${answer}'`);
  }
  return { jobs };
}
