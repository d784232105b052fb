/** The runs of the ledger, as results.md shows them. `UPDATE_DOCS=1` writes the page again (results.test.ts). */
import { addTally, type LedgerLine, NO_TALLY } from './ledger.ts';

export function totalsText(lines: readonly LedgerLine[]): string {
  const total = lines.reduce(addTally, NO_TALLY);
  const failures = lines.reduce((sum, line) => sum + line.failedSeeds.length, 0);
  const rows: readonly (readonly [string, number])[] = [
    ['seeds that kept every promise', total.seeds],
    ['seeds that failed', failures],
    ['simulated hours', Math.round(total.hours * 10) / 10],
    ['simulated events', total.events],
    ['appends acknowledged', total.acked],
    ['crashes', total.crashes],
    ['of these, power cuts that lost unflushed writes', total.powerLosses],
    ['network partitions', total.partitions],
    ['disk corruptions', total.corruptions],
    ['membership changes', total.membershipChanges],
    ['restarts with an intact disk after a kill or shutdown', total.killStarts],
    ['of these, with a log end in doubt', total.killDoubts],
    ['restarts with an intact disk after a power cut', total.powerStarts],
    ['of these, with a log end in doubt', total.powerDoubts],
    ['partitions that then waited for at least 2 s', total.doubtWaits],
  ];
  const table = rows.map(([what, count]) => `| ${what} | ${count.toLocaleString('en-US')} |`);
  const runs = ['| Commit | First seed | Flags | Passed | Failed seeds |', '| --- | ---: | --- | ---: | --- |'];
  return [...runs, ...lines.map(runRow), '', '| In total | |', '| --- | ---: |', ...table].join('\n');
}

function runRow({ commit, from, flags, seeds, failedSeeds }: LedgerLine): string {
  const cells = [commit, from, flags === '' ? 'none' : `\`${flags}\``, seeds, failedSeeds.join(', ') || 'none'];
  return `| ${cells.join(' | ')} |`;
}
