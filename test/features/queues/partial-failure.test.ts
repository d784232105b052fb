/** Requests that fail after they have changed the settings of a queue. */
import { afterEach, expect, test, vi } from 'vitest';
import { LeaderRequests } from '../../../src/broker/leader-requests.ts';
import { Topics } from '../../../src/broker/topics.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';

afterEach(crashAll);
afterEach(() => vi.restoreAllMocks());

const FAILING_STEPS = {
  'creating the dead-letter topic': (error: LogError) =>
    vi.spyOn(Topics.prototype, 'createTopic').mockRejectedValue(error),
  'describing the queue': (error: LogError) => {
    const { send } = LeaderRequests.prototype;
    vi.spyOn(LeaderRequests.prototype, 'send').mockImplementation(function (
      this: typeof LeaderRequests.prototype,
      ...args
    ) {
      return args[1] === 'describe-queue' ? Promise.reject(error) : send.apply(this, args);
    });
  },
};

for (const [step, fail] of Object.entries(FAILING_STEPS)) {
  test.each(['createQueue', 'setQueue'])(`%s has an unknown outcome if ${step} fails`, async (operation) => {
    const cluster = await started(THREE);
    const run = (name: string, fields: object): Promise<object> =>
      cluster.wait(cluster.broker('n1').run(name, { topic: 'mails', ...fields }));
    await cluster.createTopic('mails');
    if (operation === 'setQueue') await run('createQueue', { queue: 'send' });
    fail(new LogError('INVALID'));
    const changing = run(operation, { queue: 'send', deadLetters: 'failed' });
    await expect(changing).rejects.toMatchObject({ code: 'INVALID', outcome: 'unknown' });
    expect(await run('listQueues', {})).toMatchObject({ queues: [{ name: 'send', deadLetters: 'failed' }] });
  });
}
