/** Tests the applications and their checker on Apache Kafka, so that a verdict about logdrive can be trusted. */
import { expect, test } from 'vitest';
import { HANG_MS } from '../../support/real-time.ts';
import { HAS_CLIENTS } from '../clients/drivers.ts';
import { type Bug, tally, transfers } from './support/applications.ts';
import { crashApplications, expectNoMistakes, whileFed } from './support/faults.ts';
import { Pipeline } from './support/pipeline.ts';
import { onKafka } from './support/sites.ts';

const BUGS: readonly Bug[] = ['commits-instead-of-aborting', 'saves-no-progress', 'skips-a-credit'];
const WITHOUT_TRANSACTIONS = { 'processing.guarantee': 'at_least_once', 'commit.interval.ms': HANG_MS };

test.runIf(HAS_CLIENTS)('on Kafka, the checker accepts the applications, and finds each deliberate bug', async () => {
  const site = await onKafka();
  const correct = [
    await Pipeline.start(site, 'java', transfers('Java')),
    await Pipeline.start(site, 'librdkafka', transfers('librdkafka')),
    await Pipeline.start(site, 'kafkajs', transfers('KafkaJS')),
    await Pipeline.start(site, 'platformatic', transfers('@platformatic/kafka')),
    await Pipeline.start(site, 'aiokafka', transfers('aiokafka')),
    await Pipeline.start(site, 'tally', tally(), 1),
  ];
  await whileFed(correct, () => crashApplications(correct));
  await expectNoMistakes(correct);

  const wrongTransfers = [
    await Pipeline.start(site, 'wrong-java', transfers('Java', BUGS), 1),
    await Pipeline.start(site, 'wrong-librdkafka', transfers('librdkafka', BUGS), 1),
    await Pipeline.start(site, 'wrong-kafkajs', transfers('KafkaJS', BUGS), 1),
    await Pipeline.start(site, 'wrong-platformatic', transfers('@platformatic/kafka', BUGS), 1),
    await Pipeline.start(site, 'wrong-aiokafka', transfers('aiokafka', BUGS), 1),
  ];
  const wrongTally = await Pipeline.start(site, 'wrong-tally', tally(WITHOUT_TRANSACTIONS), 1);
  const wrong = [...wrongTransfers, wrongTally];
  await whileFed(wrong, () => crashApplications(wrong));
  for (const pipeline of wrongTransfers) {
    expect(await pipeline.finish()).toEqual({
      missing: [`${pipeline.name}-credits 20`],
      surplus: expect.arrayContaining([`${pipeline.name}-debits aborted`, `${pipeline.name}-debits 0`]),
    });
  }
  expect((await wrongTally.finish()).surplus).not.toEqual([]);
});
