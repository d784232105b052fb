/** A test broker with the topic `mails`, for the tests of stored schedules. */
import { onTestFinished } from 'vitest';
import { type Client, type Rights, utf8 } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';

export const MINUTE_MS = 60_000;
export const HOUR_MS = 3_600_000;
export const HOURLY: { readonly everyMs: number } = { everyMs: HOUR_MS };
export const MAIL = { topic: 'mails', value: 'digest' } as const;

export interface Scene {
  readonly broker: TestBroker;
  readonly root: Client;
  readonly admin: Client['admin'];
  /** Moves the clock, and waits for the runs that are due. */
  pass(ms: number): Promise<void>;
  values(topic?: string): Promise<readonly string[]>;
  login(name: string, rights: Rights): Promise<Client>;
  /** The texts of "Needs attention" that are about schedules. */
  problems(): Promise<readonly string[]>;
}

export async function startScene(nodes: 1 | 3 = 1): Promise<Scene> {
  const broker = await testBroker({ nodes });
  onTestFinished(() => broker.stop());
  const root = broker.client();
  const { admin } = root;
  await admin.createTopic({ name: MAIL.topic });
  const pass = async (ms: number): Promise<void> => {
    await broker.advance(ms);
    // This lets the leader tick, and makes a cached overview expire.
    await broker.advance(2_000);
    await broker.idle();
  };
  return {
    broker,
    root,
    admin,
    pass,
    async values(topic = MAIL.topic) {
      const { records } = await root.topic(topic, utf8).read({ from: 'earliest', level: 'linearizable' });
      return records.map(({ value }) => value);
    },
    async login(name, rights) {
      await admin.setUser({ name, ...rights });
      return broker.client({ auth: { token: (await admin.createToken(name)).token } });
    },
    async problems() {
      await pass(0);
      return (await admin.overview()).problems.filter(({ schedule }) => schedule).map(({ text }) => text);
    },
  };
}

export async function listOf<T>(rows: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const row of rows) list.push(row);
  return list;
}
