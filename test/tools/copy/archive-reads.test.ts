import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { LogError, type Topic } from '../../../src/client/index.ts';
import { patientReads } from '../../../src/tools/copy/archive-reads.ts';

test.for([1, 32])('%i concurrent reads wait for 30 request timeouts, and warn once', async (count) => {
  const readBatches = (): Promise<never> => sleep(10_000).then(() => Promise.reject(new LogError('TIMEOUT')));
  const source = { name: 't', readBatches } as unknown as Topic<Uint8Array>;
  const warnings: string[] = [];
  const read = patientReads((line) => warnings.push(line));
  const beganMs = performance.now();
  const reads = Array.from({ length: count }, (_, partition) => read(source, partition, 0));
  await expect(Promise.any(reads)).rejects.toThrow(AggregateError);
  expect(Math.round((performance.now() - beganMs) / 10_000)).toBe(30);
  expect(warnings).toHaveLength(1);
});
