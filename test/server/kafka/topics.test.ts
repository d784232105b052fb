/** Which topics Metadata lists and creates. */
// @module-tag slow
import { expect, test } from 'vitest';
import { startNode } from './support/connect.ts';
import type { Message } from './support/wire.ts';

test.each([
  [0, [], ['orders']],
  [1, [], []],
  [1, null, ['orders']],
  [1, [{ name: 'orders' }, { name: 'orders' }], ['orders']],
])('Metadata %i of %j has %j', async (version, topics, names) => {
  const wire = await (await startNode()).connect();
  expect((await wire.ask('Metadata', { topics }, version)).topics.map(({ name }: Message) => name)).toEqual(names);
});

test.each([
  [true, true, 0],
  [true, false, 3],
  [false, true, 3],
])(
  'a topic is created if the node (%s) and the client (%s) allow it',
  async (createTopics, allowAutoTopicCreation, errorCode) => {
    const wire = await (await startNode({ kafka: { createTopics } })).connect();
    const { topics } = await wire.ask('Metadata', { topics: [{ name: 'new' }], allowAutoTopicCreation });
    expect(topics).toMatchObject([{ errorCode }]);
  },
);
