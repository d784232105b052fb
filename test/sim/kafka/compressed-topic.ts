/**
 * A topic of compressed batches that gets streams later, and loses one of them to erasing. Every read must show the
 * acknowledged records at their offsets, whether the node or the client expands them.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import { isCompressed } from '../../../src/partition/compressed-entries.ts';
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SNAPPY } from '../clients/snappy.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
import type { WorkloadContext } from '../workloads/workload.ts';

export const COMPRESSED_TOPIC = 'compressed';
const [KEPT, ERASED] = ['kept', 'erased'];

type Records = AsyncIterable<{ readonly offset: number; readonly value: string | undefined }>;

export class CompressedTopic {
  readonly invariant: Invariant = {
    appended: (_group, _replica, entries) => {
      if (entries.some(isCompressed)) this.#writer?.count('compressed batch stored');
    },
  };
  /** The acknowledged values by offset. Each begins with its key. */
  readonly #acked = new Map<number, string>();
  #writer: SimClient | undefined;

  async run({ newClient }: WorkloadContext, plainReader: SimClient): Promise<void> {
    const it = newClient('compressing', () => ({ compression: SNAPPY }));
    const { sdk, random, world } = it;
    this.#writer = it;
    await it.sleep(0);
    await retry(it, [], () => sdk.admin.ensureTopic({ name: COMPRESSED_TOPIC }));
    const streamOf = (name: string) => sdk.topic(COMPRESSED_TOPIC, utf8).stream(name);
    const whole = (): Records =>
      random.pick([sdk, plainReader.sdk]).topic(COMPRESSED_TOPIC, utf8).subscribe({ to: 'tail', markers: false });
    for (let round = random.pick([3, 10, 40]); round > 0 && !world.isOver; round--) {
      await this.#write(it, round);
      if (random.chance(0.3)) await orUndefined(this.#expectAcked(whole(), ''));
      await it.sleep(random.below(200));
    }
    await retry(it, [], () => sdk.admin.enableStreams(COMPRESSED_TOPIC));
    await retry(it, [], () => this.#expectAcked(streamOf(KEPT).read({ follow: false }), KEPT));
    await retry(it, ['NOT_FOUND'], () => streamOf(ERASED).delete());
    // erased-bytes-vanish.ts searches the disks meanwhile.
    do {
      await it.sleep(1_000);
      await retry(it, [], () => this.#expectAcked(whole(), KEPT));
    } while (!world.isOver);
    await sdk.close();
  }

  async #write({ sdk, random }: SimClient, round: number): Promise<void> {
    const producer = sdk.topic(COMPRESSED_TOPIC, utf8).producer({ compression: 'gzip' });
    const sends = Array.from({ length: 1 + random.below(4) }, async (_, at) => {
      const key = random.pick([KEPT, ERASED]);
      const value = `${key} ${round} ${at}`.padEnd(400, '.');
      const ack = await orUndefined(producer.send({ key, value }));
      if (ack?.offset !== undefined) this.#acked.set(ack.offset, value);
    });
    await Promise.all(sends);
    await orUndefined(producer.close());
  }

  async #expectAcked(records: Records, prefix: string): Promise<void> {
    const read = new Map<number, string | undefined>();
    for await (const { offset, value } of records) read.set(offset, value);
    for (const [offset, value] of this.#acked) {
      if (!value.startsWith(prefix) || read.get(offset) === value) continue;
      throw new Violation(`a reader of compressed batches has "${read.get(offset)}" at ${offset}, and not "${value}"`);
    }
  }
}
