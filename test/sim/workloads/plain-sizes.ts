/**
 * A producer of the client library compresses its batches for a topic with retention by bytes, and a subscriber names
 * its codecs. Each replica must know the plain size of its log, and retention must act on that size.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import { ENTRY_HEADER_BYTES, entryBytes } from '../../../storage/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SNAPPY } from '../clients/snappy.ts';
import { type Invariant, type ReplicaView, Violation } from '../invariants/view.ts';
import { none, settle, untilOver } from '../queues/settling.ts';
import type { Workload, WorkloadContext } from './workload.ts';

const TOPIC = 'clicks';
const RETAINED_BYTES = 64 * 1024;
/** The size of a segment in the simulator, unless the options name one. */
const SEGMENT_BYTES = 16 * 1024;

const textOf = (id: number): string => `${id} `.padEnd(600 + 300 * (id % 7), `click ${id} `);

export const PLAIN_SIZES: Workload = {
  name: 'plain-sizes',
  chance: 0.04,
  create(context) {
    const oracle = new SizeOracle(context);
    return { invariants: [oracle.invariant], run: () => run(context, oracle) };
  },
};

async function run({ newClient }: WorkloadContext, oracle: SizeOracle): Promise<void> {
  const it = newClient('clicker', () => ({ compression: SNAPPY }));
  await it.sleep(0);
  await retry(it, [], () => it.sdk.admin.ensureTopic({ name: TOPIC, retention: { maxBytes: RETAINED_BYTES } }));
  const topic = it.sdk.topic(TOPIC, utf8);
  const values = new Map<number, string>();
  const see = (offset: number, value: string): void => {
    if (value === (values.get(offset) ?? textOf(Number.parseInt(value, 10)))) values.set(offset, value);
    else throw new Violation(`offset ${offset} of ${TOPIC} has two values, or a damaged one: ${value.slice(0, 40)}`);
  };
  const stop = new AbortController();
  let [acked, next] = [-1, 0];
  const consume = async (): Promise<void> => {
    const options = {
      from: { offset: next },
      onTrimmed: 'earliest',
      maxBufferedBytes: 64 * 1024,
      signal: stop.signal,
    } as const;
    for await (const { offset, value } of topic.subscribe(options)) {
      see(offset, value);
      next = offset + 1;
    }
  };
  const consumeAgain = async (): Promise<void> => {
    for (; !stop.signal.aborted; await it.sleep(200)) await consume().catch(none);
  };
  const produceAndSettle = async (): Promise<void> => {
    await produce(it, (offset, value) => {
      see(offset, value);
      acked = offset;
    });
    await untilOver(it);
    await settle(it, () => (next > acked ? oracle.problem() : `the subscriber of ${TOPIC} waits at offset ${next}`));
    stop.abort();
  };
  await Promise.all([consumeAgain(), produceAndSettle()]);
  await it.sdk.close();
}

async function produce(it: SimClient, onAck: (offset: number, value: string) => void): Promise<void> {
  const producer = it.sdk.topic(TOPIC, utf8).producer({ compression: 'gzip', maxBatchRecords: 2, autoResume: true });
  const send = async (value: string): Promise<void> => {
    const ack = await producer.send({ value }).catch(none);
    if (ack?.offset !== undefined) onAck(ack.offset, value);
  };
  for (let id = 0; !it.world.isHealed; await it.sleep(it.random.below(150))) {
    await Promise.all(Array.from({ length: 1 + it.random.below(6) }, () => send(textOf(id++))));
  }
}

class SizeOracle {
  readonly #context: WorkloadContext;
  /** The plain size of each entry, and what compression has saved, by index and term. */
  readonly #sizes = new Map<string, { readonly plain: number; readonly saved: number }>();
  readonly invariant: Invariant = {
    appended: ({ id }, _, entries) => {
      if (id !== this.#group) return;
      for (const entry of entries) {
        const { index, term, payloadBytes } = entry.header;
        const [key, plain] = [`${index}/${term}`, ENTRY_HEADER_BYTES + payloadBytes];
        if (!this.#sizes.has(key)) this.#sizes.set(key, { plain, saved: plain - entryBytes(entry) });
      }
    },
  };

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  get #group(): number | undefined {
    return this.#context.view().catalog.topic(TOPIC)?.partitions[0]?.groupId;
  }

  problem(): string | undefined {
    const { view, isIntact } = this.#context;
    const group = this.#group!;
    if (!isIntact(group)) return undefined;
    const replicas = [...view().groups.get(group)!.replicas.values()];
    const { replicas: nodes } = view().catalog.topic(TOPIC)!.partitions[0]!;
    return replicas.flatMap((one) => (nodes.includes(one.node) ? (this.#problemOf(one) ?? []) : []))[0];
  }

  #problemOf({ node, observed: { log } }: ReplicaView): string | undefined {
    let [plain, saved] = [0, 0];
    for (let index = log.firstIndex; index <= log.lastIndex; index++) {
      const size = this.#sizes.get(`${index}/${log.termAt(index)}`);
      plain += size?.plain ?? 0;
      saved += size?.saved ?? 0;
    }
    // The leader keeps up to one segment above the limit, and the segments of a follower end elsewhere.
    const bytesMax = RETAINED_BYTES + 2 * (this.#context.options.segmentBytes ?? SEGMENT_BYTES);
    if (plain > bytesMax) return `${node} keeps ${plain} plain bytes of ${TOPIC}, whose limit is ${RETAINED_BYTES}`;
    // Retention decides with the sizes of the segments.
    const counted = log.segments().reduce((sum, { bytes }) => sum + bytes, 0) - log.unpackedBytes;
    return counted === saved ? undefined : `${node} counts ${counted} saved bytes in ${TOPIC} instead of ${saved}`;
  }
}
