/** A replicated map: each key is a stream, and its last record is the value. All processes see the same order of changes. */
import { isDeepStrictEqual } from 'node:util';
import { connect, json } from 'logdrive/client';

const OLD_VALUES_MAX = 100; // of a key; then they are trimmed

export async function replicatedMap(client, name) {
  // No retention: it would remove the values of keys that rarely change.
  await client.admin.ensureTopic({ name, partitions: 8, streams: true });
  const topic = client.topic(name, json());

  async function read(stream) {
    // Only the last value counts, so the fold does not need the trimmed ones.
    const step = ({ count }, value) => ({ value, count: count + 1 });
    const { state, version, etag } = await stream.fold(step, { value: undefined, count: 0 }, { complete: false });
    if (state.count > OLD_VALUES_MAX) await stream.trim(version);
    return { value: state.value, etag };
  }

  return {
    /** undefined: it was never set. */
    get: async (key) => (await read(topic.stream(key))).value,
    set: async (key, value) => void (await topic.stream(key).append(value)),
    /** Sets the value if the present one equals `expected`, and returns whether it did. */
    async compareAndSet(key, expected, value) {
      const stream = topic.stream(key);
      for (;;) {
        const present = await read(stream);
        if (!isDeepStrictEqual(present.value, expected)) return false;
        try {
          await stream.append(value, { ifVersion: present.etag });
          return true;
        } catch (error) {
          if (error.code !== 'VERSION_CONFLICT') throw error; // another one was faster: look again
        }
      }
    },
  };
}

if (process.argv[1] === import.meta.filename) {
  const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
  const map = await replicatedMap(client, 'counters');
  let runs = await map.get('runs');
  while (!(await map.compareAndSet('runs', runs, (runs ?? 0) + 1))) runs = await map.get('runs');
  console.log(`run ${(runs ?? 0) + 1}`);
  await client.close();
}
