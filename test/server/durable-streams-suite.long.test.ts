/** The public conformance tests of the Durable Streams protocol, against one node. */
import { runConformanceTests } from '@durable-streams/server-conformance-tests';
import { afterAll, beforeAll, describe } from 'vitest';
import { WITH_DEADLINES } from '../support/measured.ts';
import { closeAll } from './support/closing.ts';
import { node, startNode } from './support/real-node.ts';

const options = { baseUrl: '', longPollTimeoutMs: 20_000 };

beforeAll(async () => {
  // One of the tests sends a request as a page of this site.
  await startNode({ http: { origins: ['https://example.com'] } });
  options.baseUrl = node.httpUrl!;
});
afterAll(closeAll);

// Most of its tests wait. Some give a server half a second for its answer, which a busy machine may miss.
describe('Durable Streams', { ...WITH_DEADLINES, concurrent: true }, () => runConformanceTests(options));
