import { describe, expect, onTestFinished, test } from 'vitest';
import { type TestBrokerOptions, testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';

const RELATED = { withRelated: true };
const MAILS = ['mails', 'mails.dead', 'mails.steps'];

async function setUp(options: TestBrokerOptions = {}) {
  const broker = await testBroker(options);
  onTestFinished(() => broker.stop());
  const { admin } = broker.client();
  const create = async (topic: string, settings: object = {}): Promise<void> => {
    await admin.createTopic({ name: topic });
    await admin.ensureQueue({ topic, name: 'send', steps: true, ...settings });
  };
  const names = async (): Promise<string[]> => (await listOf(admin.listTopics())).map(({ name }) => name).sort();
  return { broker, admin, create, names };
}

describe('deleteTopic() with related topics', () => {
  test('deletes the steps and the dead letters, but no dead-letter topic of another name', async () => {
    const { admin, create, names } = await setUp();
    await create('mails');
    await admin.ensureQueue({ topic: 'mails', name: 'audit', deadLetters: 'failed' });
    await admin.deleteTopic('mails', RELATED);
    expect(await names()).toEqual(['failed']);
    await expect(admin.deleteTopic('mails', RELATED)).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  });

  test('deletes what an earlier deletion has left', async () => {
    const { admin, create, names } = await setUp();
    await create('mails');
    await admin.deleteTopic('mails');
    expect(await names()).toEqual(['mails.dead', 'mails.steps']);
    await admin.deleteTopic('mails', RELATED);
    expect(await names()).toEqual([]);
  });

  test('deletes nothing while a queue of another topic uses the dead-letter topic', async () => {
    const { admin, create, names } = await setUp();
    await create('mails');
    await create('orders', { steps: false, deadLetters: 'mails.dead' });
    const refusal = await admin.deleteTopic('mails', RELATED).catch((error) => error);
    expect(refusal).toMatchObject({ code: 'INVALID', outcome: 'none', message: expect.not.stringContaining('orders') });
    expect(await names()).toEqual([...MAILS, 'orders']);
    await admin.deleteQueue('orders', 'send');
    await admin.deleteTopic('mails', RELATED);
    expect(await names()).toEqual(['orders']);
  });

  test('needs manage on all three topics', async () => {
    const { broker, admin, create, names } = await setUp();
    await create('mails');
    const deleteWith = async (manage: readonly string[]): Promise<void> => {
      await admin.setUser({ name: 'ann', manage });
      const { token } = await admin.createToken('ann');
      await broker.client({ auth: { token } }).admin.deleteTopic('mails', RELATED);
    };
    for (const lacking of MAILS.slice(1))
      await expect(deleteWith(MAILS.filter((name) => name !== lacking))).rejects.toMatchObject({ code: 'FORBIDDEN' });
    expect(await names()).toEqual(MAILS);
    await deleteWith(MAILS);
    expect(await names()).toEqual([]);
  });
});
