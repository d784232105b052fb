/** librdkafka behind HAProxy, through ten minutes of faults at full scale. `--silent=false` prints its error output. */
import { onTestFinished, test } from 'vitest';
import { Prng } from '../../raft/support/prng.ts';
import { amount, firstSeed } from '../../support/amount.ts';
import { HAS_CLIENTS } from '../clients/drivers.ts';
import { FAULTS, Scene } from './support/scene.ts';
import { Traffic } from './support/traffic.ts';

test.skipIf(!HAS_CLIENTS)('librdkafka never goes silent, and loses and doubles nothing', async () => {
  const scene = await Scene.start({ nodes: 3 });
  const traffic = await Traffic.start(scene, ['confluent-kafka']);
  const { producer, consumer } = traffic.parties[0]!;
  onTestFinished(() => console.log(`--- producer\n${producer.stderr}--- consumer\n${consumer.stderr}`));
  const random = new Prng(firstSeed());
  const endMs = performance.now() + amount(0, 600_000);
  do {
    for (const fault of FAULTS) await traffic.survives(fault, random.pick(scene.cluster.nodes));
  } while (performance.now() < endMs);
  await traffic.verify();
});
