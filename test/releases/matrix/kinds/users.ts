/** Users with their permissions, and valid and deleted tokens. */
import { expect } from 'vitest';
import { connect, utf8 } from '../../../../src/client/index.ts';
import { createTopic } from '../create-topic.ts';
import { isSince, type Kind } from '../kind.ts';
import { valuesOf } from '../records.ts';

const FORBIDDEN = { code: 'FORBIDDEN' };

export const users: Kind = {
  title: 'users',
  since: '0.2.0',
  async store({ client: old, command, dataDir, name, version }) {
    const topic = name('private');
    const addUser = async (user: string, readable: string): Promise<string> => {
      const output = await command('user', 'add', name(user), '--read', readable, '--data-dir', dataDir);
      return /ld_[0-9a-f]{16}_[\w-]+/.exec(output)![0];
    };
    await createTopic(old, { name: topic, streams: true });
    for (const stream of ['ann', 'bob']) await old.topic(topic, utf8).stream(stream).append(`to ${stream}`);
    const [readerToken, deletedToken, streamToken] = await Promise.all([
      addUser('reader', topic),
      addUser('deleted', topic),
      isSince(version, '0.3.0') ? addUser('ann', `${topic}/ann`) : undefined,
    ]);
    await command('user', 'rm', name('deleted'), '--data-dir', dataDir);

    return async ({ servers }) => {
      await using reader = await connect(servers, { auth: { token: readerToken } });
      expect(await valuesOf(reader, topic)).toEqual(['to ann', 'to bob']);
      await expect(reader.topic(topic, utf8).stream('ann').append('forged')).rejects.toMatchObject(FORBIDDEN);
      await expect(connect(servers, { auth: { token: deletedToken } })).rejects.toMatchObject({
        code: 'UNAUTHENTICATED',
      });
      if (streamToken === undefined) return;
      await using ann = await connect(servers, { auth: { token: streamToken } });
      expect(await ann.topic(topic).stream('ann').info()).toMatchObject({ isClosed: false });
      await expect(ann.topic(topic).stream('bob').info()).rejects.toMatchObject(FORBIDDEN);
    };
  },
};
