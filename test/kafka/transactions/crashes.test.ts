/** Transactional applications with two instances each, on three secured nodes, through SIGKILL of both. */
import { describe, test } from 'vitest';
import { HAS_CLIENTS } from '../clients/drivers.ts';
import { tally, transfers } from './support/applications.ts';
import { crashEverything, expectNoMistakes, whileFed } from './support/faults.ts';
import { Pipeline } from './support/pipeline.ts';
import { onLogdrive } from './support/sites.ts';

describe.runIf(HAS_CLIENTS)('through crashes of nodes and applications', () => {
  test.for(['ordinary', 'shared'])('each transfer happens exactly once on the %s port', async (port) => {
    const site = await onLogdrive(port === 'shared' ? { shared: {} } : {});
    const pipelines = [
      await Pipeline.start(site, 'librdkafka', transfers('librdkafka')),
      await Pipeline.start(site, 'kafkajs', transfers('KafkaJS')),
    ];
    await whileFed(pipelines, () => crashEverything(site.cluster, pipelines));
    await expectNoMistakes(pipelines);
  });

  test('Kafka Streams counts exactly', async () => {
    const site = await onLogdrive();
    const pipelines = [await Pipeline.start(site, 'tally', tally())];
    await whileFed(pipelines, () => crashEverything(site.cluster, pipelines));
    await expectNoMistakes(pipelines);
  });
});
