/** A link that carries records more slowly than the applications append them, so that deletions overtake a copy. */
import type { Client } from '../../../src/client/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import type { World } from './world.ts';

const READ_MS_MAX = 400;

/** In a run with `slow-link`, each read that copies records is late and yields one batch, while faults are allowed. */
export function overSlowLink(world: World, it: SimClient, client: Client): Client {
  if (!world.plan.has('slow-link')) return client;
  return replaced(client, 'topic', (...words: Parameters<Client['topic']>) => {
    const topic = client.topic(...words);
    const readBatches: typeof topic.readBatches = async (options) => {
      if (!world.hasFaults || options?.level !== 'any') return await topic.readBatches(options);
      await it.sleep(it.random.below(READ_MS_MAX));
      return await topic.readBatches({ ...options, maxBytes: 1 });
    };
    return replaced(topic, 'readBatches', readBatches);
  });
}

function replaced<T extends object>(object: T, name: keyof T, value: unknown): T {
  return new Proxy(object, {
    get(_, key) {
      const member: unknown = key === name ? value : Reflect.get(object, key);
      return typeof member === 'function' ? member.bind(object) : member;
    },
  });
}
