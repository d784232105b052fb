/** Nodes that start together do not warn of each other, but a peer that stays away is reported. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, test } from 'vitest';
import { closeAll } from './support/closing.ts';
import { node } from './support/peer-nodes.ts';

afterEach(closeAll);

test.for([
  ['one second', 1_000, []],
  ['ten seconds', 10_000, ['cannot connect to a node; retrying']],
] as const)('a peer that starts %s later', async ([, delayMs, expected]) => {
  const { links: placeholder } = await node('n2', {});
  const { port } = placeholder;
  await placeholder.close();
  const first = await node('n1', { n2: `127.0.0.1:${port}` });
  first.links.attach(first.handler);
  await sleep(delayMs);
  expect(first.links.list[0]?.lastError).toContain('ECONNREFUSED');
  const second = await node('n2', { n1: `127.0.0.1:${first.links.port}` }, port);
  // Until it has a handler, the peer closes every connection.
  await sleep(500);
  second.links.attach(second.handler);
  await sleep(6_000);
  const warnings = first.world.logger.lines.filter(({ level }) => level === 'warn').map(({ message }) => message);
  expect([first.links.isUp('n2'), warnings]).toEqual([true, expected]);
});
