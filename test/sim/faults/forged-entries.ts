/**
 * A memory error: an entry reaches the unlucky machine as another one, with valid checksums. This happens only while
 * every other replica holds the true entry and the next one, both committed. So no replica needs the forged copy, its
 * log is too short to win an election, and the next entry reveals it.
 */
import { decodePeerMessage, encodePeerMessage } from '../../../src/partition/replication/peer-codec.ts';
import { isTransferMessage } from '../../../src/partition/snapshots/snapshot-codec.ts';
import { crc32c, encodeEntry, type LogEntry } from '../../../storage/index.ts';
import type { Fault } from './fault.ts';

/**
 * How long to wait for a suitable entry. Messages to the machine are delayed at first, so that the others are ahead.
 */
const LOOK_MS = 400;
const LATE_MS_MAX = 150;
/**
 * Positions in a record batch: its checksum, the bytes that it covers, and the last byte of the first record's time.
 */
const CRC_AT = 17;
const CRC_FROM = 21;
const TIME_END_AT = 34;

/** The same batch with other record times. */
function forge({ header, payload }: LogEntry, previousChain: LogEntry['header']['chain']): LogEntry {
  const batch = new Uint8Array(payload);
  batch[TIME_END_AT]! ^= 1;
  new DataView(batch.buffer).setUint32(CRC_AT, crc32c(batch.subarray(CRC_FROM)));
  return encodeEntry({ ...header, payload: batch }, previousChain);
}

export const FORGED_ENTRIES: readonly Fault[] = [
  {
    name: 'forged-entry',
    everyMs: 500,
    strike({ cluster, harm, nodeIds, later }, random) {
      const { unlucky } = harm;
      if (!cluster.isUp(unlucky) || cluster.forge !== undefined) return false;
      const lateMs = random.below(LATE_MS_MAX);
      for (const other of nodeIds) if (other !== unlucky) cluster.network.stall(other, unlucky, lateMs);
      const attempt = (from: string, to: string, group: number, bytes: Uint8Array): Uint8Array => {
        if (to !== harm.unlucky || isTransferMessage(bytes) || !harm.mayForgeEntry(group)) return bytes;
        // Messages that arrive while the log is opened are processed later, when its state may be another one.
        if (cluster.node(to).partitions.get(group)?.isClosed !== false) return bytes;
        const { message, entries, previousChain } = decodePeerMessage(bytes, from, to);
        const last = entries.at(-1);
        if (message.kind !== 'append' || last === undefined || last.header.kind !== 'batch') return bytes;
        const { index, compacted } = last.header;
        if (compacted !== undefined || !harm.canSpareEntry(group, index, message.previous.index)) return bytes;
        const chain = entries.at(-2)?.header.chain ?? previousChain!;
        const forged = forge(last, chain);
        harm.expectForgery(group, forged.header);
        cluster.forge = undefined;
        const received = [...entries.slice(0, -1), forged];
        return Buffer.concat(encodePeerMessage(message, { entries: received, previousChain: previousChain! }));
      };
      cluster.forge = attempt;
      later(lateMs + LOOK_MS, () => {
        if (cluster.forge === attempt) cluster.forge = undefined;
      });
      return true;
    },
  },
];
