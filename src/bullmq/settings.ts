/** BullMQ's metadata of a queue. `paused` and `concurrency` are queue settings, and the rest is a notice. */

import type { QueueInfo } from '../client/index.ts';
import { unsupported } from './errors.ts';
import { numberOf } from './numbers.ts';
import { checkLimit } from './options.ts';
import type { Store } from './store.ts';

export function describeQueue({ client, topic }: Store): Promise<QueueInfo> {
  return client.admin.describeQueue(topic, topic);
}

export async function readMeta(store: Store): Promise<Record<string, string>> {
  const [{ paused, concurrency }, { meta }] = await Promise.all([describeQueue(store), store.notices.current()]);
  return { ...meta, ...(paused && { paused: '1' }), ...(concurrency && { concurrency: String(concurrency) }) };
}

/** `null` removes a field. @returns the number of given fields. */
export async function writeMeta(
  store: Store,
  fields: Readonly<Record<string, string | number | null>>,
): Promise<number> {
  const { concurrency, ...rest } = fields;
  if (rest.max !== undefined && rest.max !== null) checkLimit(rest);
  const limit = numberOf(concurrency);
  if (limit === 0) throw unsupported('a global concurrency of 0. Use pause()');
  const isUnlimited = concurrency === null || limit === Number.MAX_SAFE_INTEGER;
  if (concurrency !== undefined) await store.queue.set({ concurrency: isUnlimited ? null : Number(concurrency) });
  const texts = Object.fromEntries(Object.entries(rest).map(([name, value]) => [name, value?.toString()]));
  await store.notices.change(({ meta }) => ({ meta: { ...meta, ...texts } }));
  return Object.keys(fields).length;
}
