/** Transactional applications with two instances each, on three secured nodes, through kills and stalls of both. */
import { describe, test } from 'vitest';
import { HAS_CLIENTS } from '../clients/drivers.ts';
import { tally, transfers } from './support/applications.ts';
import { crashEverything, expectNoMistakes, stallEverything, whileFed } from './support/faults.ts';
import { Pipeline } from './support/pipeline.ts';
import { type LogdriveSite, onLogdrive } from './support/sites.ts';

describe.runIf(HAS_CLIENTS).each(['kills', 'stalls'])('through %s', (faults) => {
  async function expectExactResults(site: LogdriveSite, pipelines: readonly Pipeline[]): Promise<void> {
    await whileFed(pipelines, () =>
      faults === 'kills' ? crashEverything(site.cluster, pipelines) : stallEverything(site, pipelines),
    );
    await expectNoMistakes(pipelines);
  }

  test.for(['ordinary', 'shared'])('each transfer happens exactly once on the %s port', async (port) => {
    const site = await onLogdrive(port === 'shared' ? { shared: {} } : {});
    await expectExactResults(site, [
      await Pipeline.start(site, 'java', transfers('Java')),
      await Pipeline.start(site, 'librdkafka', transfers('librdkafka')),
      await Pipeline.start(site, 'kafkajs', transfers('KafkaJS')),
    ]);
  });

  test('each transfer of a member of the consumer protocol happens exactly once', async () => {
    const site = await onLogdrive();
    await expectExactResults(site, [await Pipeline.start(site, 'java', transfers('Java with the consumer protocol'))]);
  });

  test('Kafka Streams counts exactly', async () => {
    const site = await onLogdrive();
    await expectExactResults(site, [await Pipeline.start(site, 'tally', tally())]);
  });
});
