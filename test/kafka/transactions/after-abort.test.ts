/** With `kafka.afterAbort=continue`, the clients that take no new epoch keep their producers after an abort. */
import { describe, test } from 'vitest';
import { freePorts } from '../../support/free-ports.ts';
import { HAS_CLIENTS, nameOf } from '../clients/drivers.ts';
import { CONTINUING_CLIENTS, transfers } from './support/applications.ts';
import { expectExactResults, FAULTS } from './support/faults.ts';
import { Pipeline } from './support/pipeline.ts';
import { onLogdrive } from './support/sites.ts';

describe.runIf(HAS_CLIENTS).each(FAULTS)('through %s', (faults) => {
  test.for(['ordinary', 'shared'])('producers continue after an abort on the %s port', async (port) => {
    const flags = ['--kafka-after-abort', 'continue'];
    // aiokafka never returns to its bootstrap addresses, so it needs a load balancer to find another node.
    const shared = port === 'shared' && { shared: { advertise: `127.0.0.1:${(await freePorts(1))[0]}` } };
    const site = await onLogdrive({ flags, ...shared });
    const pipelines: Pipeline[] = [];
    for (const client of CONTINUING_CLIENTS)
      pipelines.push(await Pipeline.start(site, nameOf(client), transfers(client)));
    await expectExactResults(faults, site, pipelines);
  });
});
