/** Each record through each entrance: it is stored unchanged, or refused with the cause, as in the previous release. */
import { describe, expect, test } from 'vitest';
import { hasReleased, Released } from '../../support/released.ts';
import { ENTRANCES, enter, limitOn, topicsFor } from './entrances.ts';
import { KINDS, shown } from './records.ts';
import { Site } from './site.ts';

describe.each(Object.entries(ENTRANCES))('%s', (_, entrance) => {
  const rows = Object.entries(KINDS).flatMap(([name, kind]) => {
    const [topic] = topicsFor(kind, entrance);
    return topic === undefined ? [] : [{ name, kind, topic, limit: limitOn(kind, entrance) }];
  });
  const refused = rows.filter(({ limit }) => limit !== undefined);

  async function expectOutcomes(site: Site, some: typeof rows): Promise<void> {
    const topics = new Map<string, string>();
    for (const { name, kind, topic, limit } of some) {
      if (!topics.has(topic)) topics.set(topic, await site.newTopic(topic));
      const outcome = await enter(site, topics.get(topic)!, kind, entrance).then(
        ([sent, stored]) => (shown(stored) === shown(sent) ? 'unchanged' : `${shown(sent)} is ${shown(stored)}`),
        (error: Error) => `refused: ${error.message}`,
      );
      expect.soft(outcome, name).toMatch(limit ? new RegExp(`^refused: .*(${limit.cause.source})`, 's') : /^unchanged/);
    }
  }

  test('stores each record unchanged, or names the limit that it exceeds', async () => {
    await expectOutcomes(await Site.start(), rows);
  });

  if (refused.length > 0) {
    test.runIf(hasReleased)('had these limits in the previous release', async () => {
      await expectOutcomes(await Site.start({ release: await Released.build() }), refused);
    });
  }
});
