/** The state of a schedule that a client runs. */
import { expect } from 'vitest';
import type { Client } from '../../../../src/client/index.ts';
import { listOf } from '../../../support/copies.ts';
import { createTopic } from '../create-topic.ts';
import { isSince, type Kind } from '../kind.ts';
import { answered, arrived, until } from '../records.ts';

/** Due only on February 29. */
const TIMES = { cron: '0 3 29 2 *', timeZone: 'Europe/Berlin' };

export const schedules: Kind = {
  title: 'schedules',
  since: '0.3.0',
  async store({ client: old, name, version }) {
    const [topic, schedule] = [name('ticks'), name('tick')];
    const start = (client: Client) => client.schedule(schedule, TIMES, { topic, value: 'tick' });
    const stateOf = async (client: Client) => {
      const schedules = await answered('the schedules', () => listOf(client.schedules()));
      return schedules.find(({ name }) => name === schedule);
    };
    await createTopic(old, { name: topic });
    await (await start(old)).stop();
    const runs = isSince(version, '0.4.0') ? 1 : 0;
    if (runs === 1) await old.runSchedule(schedule);
    // A runner finds a request at its start, and otherwise only after seconds.
    const running = await start(old);
    const { nextMs } = await until(`the state of ${schedule}`, async () => {
      const state = await stateOf(old);
      return state?.runs === runs && state;
    });
    await running.stop();

    return async ({ client }) => {
      expect(await stateOf(client)).toMatchObject({ ...TIMES, runs, nextMs });
      await client.runSchedule(schedule);
      await using _running = await start(client);
      await until(`the next run of ${schedule}`, async () => (await stateOf(client))!.runs > runs);
      expect(await arrived(client, topic, runs + 1)).toHaveLength(runs + 1);
    };
  },
};
