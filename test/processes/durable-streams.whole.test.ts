/** The public conformance tests of the Durable Streams protocol, against three node processes with disks. */
import { runConformanceTests } from '@durable-streams/server-conformance-tests';
import { afterAll, beforeAll, describe } from 'vitest';
import { WITH_DEADLINES } from '../support/measured.ts';
import { TestCluster } from './support/test-cluster.ts';

const options = { baseUrl: '', longPollTimeoutMs: 20_000 };
let cluster: TestCluster;

beforeAll(async () => {
  // One of the tests sends a request as a page of this site.
  cluster = await TestCluster.create({ flags: ['--http-origins', 'https://example.com'] });
  options.baseUrl = `http://${cluster.nodes[0]!.address}`;
});
afterAll(async () => {
  await cluster[Symbol.asyncDispose]();
});

// Some of its tests give a server half a second for its answer, which a busy machine may miss.
describe('Durable Streams', WITH_DEADLINES, () => runConformanceTests(options));
