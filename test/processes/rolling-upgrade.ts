/**
 * Rolling upgrades by hand: `npm run rolling-upgrade -- ROUNDS [CALLS PER SECOND] [today]`. Each node is replaced once
 * in a round, by today's version in the first, by the previous release in the second, and so on; with `today`, nodes of
 * today's version are only started again. Ends with 1 if a call failed or a value was lost.
 */
import { Released } from '../support/released.ts';
import { describeReport, runRollingUpgrade, type Version } from './support/rolling-upgrade.ts';

const [rounds = '10', callsPerSecond = '1000', only] = process.argv.slice(2);
const released = await Released.build();
const versions = Array.from({ length: Number(rounds) + 1 }, (_, at): Version => {
  return only === undefined && at % 2 === 0 ? 'released' : 'today';
});
const report = await runRollingUpgrade({
  released,
  versions,
  callsPerSecond: Number(callsPerSecond),
  onLine: (line) => console.log(line),
});
for (const line of describeReport(report, 500)) console.log(line);
const isFlawless = report.lost.length + report.repeated.length === 0 && report.calls.every(({ failure }) => !failure);
process.exitCode = isFlawless ? 0 : 1;
