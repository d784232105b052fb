/** A request that is sent again in another form does not forget that its first form may have had an effect. */
import { afterEach, expect, test, vi } from 'vitest';
import { Requests } from '../../src/client/connection/requests.ts';
import { LogError } from '../../src/protocol/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { inTrace, removeOpenTelemetry } from '../support/open-telemetry.ts';

const OUTCOMES = ['none', 'unknown'] as const;

afterEach(removeOpenTelemetry);
afterEach(() => vi.restoreAllMocks());

test.each(OUTCOMES)('a prepare without its trace keeps the outcome %s of the first send', async (outcome) => {
  await using broker = await testBroker();
  const outbox = broker.client().outbox('shop', { check: () => 'rollback' });
  vi.spyOn(Requests.prototype, 'run')
    .mockRejectedValueOnce(new LogError('TOO_LARGE', undefined, { outcome }))
    .mockRejectedValueOnce(new LogError('NO_LEADER'));
  const prepared = inTrace({ traceparent: '00-a-b-01' }, () => outbox.prepare({ topic: 't', value: 'x' }));
  await expect(prepared).rejects.toMatchObject({ code: 'NO_LEADER', outcome });
});

test.each(OUTCOMES)('an ensureTopic() that cannot look up the topic keeps the outcome %s', async (outcome) => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  vi.spyOn(Requests.prototype, 'run')
    .mockRejectedValueOnce(new LogError('TOPIC_EXISTS', undefined, { outcome }))
    .mockRejectedValueOnce(new LogError('NO_LEADER'));
  await expect(admin.ensureTopic({ name: 't' })).rejects.toMatchObject({ code: 'NO_LEADER', outcome });
});

test('an ensureTopic() that fails after it has enabled streams has an unknown outcome', async () => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  const topic = await admin.createTopic({ name: 't' });
  vi.spyOn(admin, 'describeTopic').mockResolvedValueOnce(topic).mockRejectedValueOnce(new LogError('NO_LEADER'));
  const ensuring = admin.ensureTopic({ name: 't', streams: true });
  await expect(ensuring).rejects.toMatchObject({ code: 'NO_LEADER', outcome: 'unknown' });
  expect(await admin.describeTopic('t')).toMatchObject({ streams: true });
});
