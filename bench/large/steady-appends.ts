/** Single appends beside a step of the scenario `large`. */
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, utf8 } from '../../src/client/index.ts';

const PAUSE_MS = 10;
const POLL_MS = 100;
const STEP_MS_MAX = 600_000;

/** Appends to each topic, one record at a time, until `step` ends. @returns the longest append of each, in ms. */
export async function appendDuring(
  client: Client,
  topics: readonly string[],
  step: () => Promise<void>,
): Promise<number[]> {
  let isOver = false;
  const appendTo = async (name: string): Promise<number> => {
    const topic = client.topic(name, utf8);
    let longestMs = 0;
    while (!isOver) {
      const sentMs = performance.now();
      await topic.append({ key: 'steady', value: 'x' });
      longestMs = Math.max(longestMs, performance.now() - sentMs);
      await delay(PAUSE_MS);
    }
    return longestMs;
  };
  // The first append also looks up the topic and its leader.
  for (const name of topics) await client.topic(name, utf8).append({ key: 'steady', value: 'x' });
  const stepping = step().finally(() => {
    isOver = true;
  });
  const [, ...longest] = await Promise.all([stepping, ...topics.map(appendTo)]);
  return longest;
}

export async function until(what: string, isDone: () => Promise<boolean>): Promise<void> {
  const deadlineMs = performance.now() + STEP_MS_MAX;
  while (!(await isDone())) {
    if (performance.now() > deadlineMs) throw new Error(`timeout after ${STEP_MS_MAX} ms while waiting for ${what}`);
    await delay(POLL_MS);
  }
}
