/** What a user with the permission `names` can store in `.schedules`. */
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

test('a user can store only a short history of small records under a name', async () => {
  await using broker = await testBroker({ listen: true });
  const { admin } = broker.client();
  await admin.setUser({ name: 'reader', names: ['billing'] });
  await using reader = await connect(broker.url!, { auth: { token: (await admin.createToken('reader')).token } });
  const schedules = reader.topic('.schedules', utf8);
  const stream = schedules.stream('billing');
  await expect(stream.append('x'.repeat(20_000))).rejects.toMatchObject({ code: 'TOO_LARGE' });
  await expect(stream.appendLater('x', { afterMs: 1 })).rejects.toMatchObject({ code: 'FORBIDDEN' });
  for (let batch = 0; batch < 5; batch += 1) await stream.appendBatch(Array(100).fill('x'));
  const { offset } = await stream.append('last');
  expect((await stream.info()).records).toBeLessThan(200);
  // The trim does not change the version that a conditional write expects.
  const { offset: full } = await stream.appendBatch(Array(200).fill('x'), { ifVersion: offset });
  await stream.append('next', { ifVersion: full });
  expect(await stream.info()).toMatchObject({ records: 2 });
});
