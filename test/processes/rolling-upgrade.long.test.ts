/** Nodes are replaced by the nodes of another release, and back, while programs without retries work. */
import { expect, test } from 'vitest';
import { amount } from '../support/amount.ts';
import { MEASURED, TIMING } from '../support/measured.ts';
import { hasReleased, Released } from '../support/released.ts';
import { describeReport, problemsIn, runRollingUpgrade, type Version } from './support/rolling-upgrade.ts';

/** A node starts within this time on an idle machine. Plain HTTP requests that it receives meanwhile wait for it. */
const START_MS = 500;
/** When this process stalled for longer, so did the nodes, and leaders were replaced for it. */
const BUSY_MS = 100;

const ALTERNATING = Array.from(
  { length: Math.max(3, amount(3, 11)) },
  (_, at): Version => (at % 2 === 0 ? 'released' : 'today'),
);

test.runIf(hasReleased).for<[string, Version[]]>([
  ['a rolling upgrade, and the way back', ALTERNATING],
  ['a rolling restart', ['today', 'today']],
])('%s', { ...MEASURED, timeout: 600_000 }, async ([, versions], { skip }) => {
  const released = await Released.build();
  const report = await runRollingUpgrade({ released, versions, callsPerSecond: amount(100, 1_000) });
  expect([report.lost, report.repeated]).toEqual([[], []]);
  const { longestStallMs } = report;
  if (longestStallMs > BUSY_MS) skip(`the machine is too busy: it stood still for ${longestStallMs.toFixed(0)} ms`);
  const slowMs = Math.max(START_MS, ...report.restarts.map(({ stoppedMs, readyMs }) => readyMs - stoppedMs));
  const description = describeReport(report, slowMs).join('\n');
  const problems = problemsIn(report, slowMs);
  expect(
    problems.filter(({ failure }) => failure !== undefined),
    description,
  ).toEqual([]);
  expect(problems, `${TIMING}\n${description}`).toEqual([]);
});
