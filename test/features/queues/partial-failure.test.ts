/** Requests that fail after they have changed the settings of a queue. */
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { Topics } from '../../../src/broker/topics/topics.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';

afterEach(crashAll);

test.each(['createQueue', 'setQueue'])(
  '%s has an unknown outcome if the dead-letter topic cannot be created',
  async (operation) => {
    const cluster = await started(THREE);
    const run = (name: string, fields: object): Promise<object> =>
      cluster.wait(cluster.broker('n1').run(name, { topic: 'mails', ...fields }));
    await cluster.createTopic('mails');
    if (operation === 'setQueue') await run('createQueue', { queue: 'send' });
    const failing = vi.spyOn(Topics.prototype, 'createTopic').mockRejectedValue(new LogError('NO_LEADER'));
    onTestFinished(() => failing.mockRestore());
    const changing = run(operation, { queue: 'send', deadLetters: 'failed' });
    await expect(changing).rejects.toMatchObject({ code: 'NO_LEADER', outcome: 'unknown' });
    expect(await run('listQueues', {})).toMatchObject({ queues: [{ name: 'send', deadLetters: 'failed' }] });
  },
);
