/**
 * Appends and reads the whole package index of this machine: `npm run main-job`. Prints its progress and results; exit
 * code 1 at the first different byte. `npm run main-job -- 1000` takes only the first 1,000 packages.
 */
import { cpus, release } from 'node:os';
import { parseCount } from '../../bin/cli/values.ts';
import { packageIndex } from './support/package-index.ts';
import { runPackageJob } from './support/package-job.ts';

/** For machines without a package index: the number of packages in Debian 12. */
const GENERATED_PACKAGES = 63_000;

const megabytes = (bytes: number): string => (bytes / 1e6).toFixed(1);
const say = (line: string): void => console.log(line);

const [limit] = process.argv.slice(2);
const count = limit === undefined ? undefined : parseCount('the number of packages', limit, 1);
const { source, records: all } = await packageIndex(count ?? GENERATED_PACKAGES);
const records = all.slice(0, count);
say(`${records.length} packages, ${source}; Node ${process.versions.node}, Linux ${release()}, ${cpus().length} cores`);
const report = await runPackageJob(records, say);
const rate = (elapsedMs: number): string =>
  `${(elapsedMs / 1e3).toFixed(2)} s, ${megabytes((report.bytes / elapsedMs) * 1e3)} MB/s`;
say(
  `${report.records} records, ${megabytes(report.bytes)} MB in, ` +
    `while each node was killed once: ${rate(report.produceMs)}`,
);
for (const [id, elapsedMs] of Object.entries(report.consumeMs)) say(`out of ${id} alone: ${rate(elapsedMs)}`);
say('The same bytes came back from every node.');
