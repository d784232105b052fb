/** Transactional applications with two instances each, on three secured nodes, through kills and stalls of both. */
import { describe, test } from 'vitest';
import { HAS_CLIENTS } from '../clients/drivers.ts';
import { tally, transfers } from './support/applications.ts';
import { expectExactResults, FAULTS } from './support/faults.ts';
import { Pipeline } from './support/pipeline.ts';
import { onLogdrive } from './support/sites.ts';

describe.runIf(HAS_CLIENTS).each(FAULTS)('through %s', (faults) => {
  test.for(['ordinary', 'shared'])('each transfer happens exactly once on the %s port', async (port) => {
    const site = await onLogdrive(port === 'shared' ? { shared: {} } : {});
    await expectExactResults(faults, site, [
      await Pipeline.start(site, 'java', transfers('Java')),
      await Pipeline.start(site, 'librdkafka', transfers('librdkafka')),
      await Pipeline.start(site, 'kafkajs', transfers('KafkaJS')),
    ]);
  });

  test('each transfer of a member of the consumer protocol happens exactly once', async () => {
    const site = await onLogdrive();
    await expectExactResults(faults, site, [
      await Pipeline.start(site, 'java', transfers('Java with the consumer protocol')),
    ]);
  });

  test('Kafka Streams counts exactly', async () => {
    const site = await onLogdrive();
    await expectExactResults(faults, site, [await Pipeline.start(site, 'tally', tally())]);
  });
});
