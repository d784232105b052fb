/** The ids that Kafka's protocol needs for nodes and topics. They are derived, so all nodes agree on them. */
import { crc32cPortable } from '../../../protocol/index.ts';

/** The first half of a topic's UUID. Kafka reserves the ids that begin with zeros. */
const UUID_PREFIX = Buffer.from('logdrive').toString('hex');

/** `n3` is 3, and any other name is hashed. */
export function brokerIdOf(node: string): number {
  const number = /^n(0|[1-9]\d{0,5})$/.exec(node)?.[1];
  return number === undefined ? 1e6 + (crc32cPortable(Buffer.from(node)) % 2e9) : Number(number);
}

export function uuidOf(topicId: number): string {
  return UUID_PREFIX + topicId.toString(16).padStart(16, '0');
}

/** Returns 0, which no topic has, for a foreign UUID. */
export function topicIdOf(uuid: string): number {
  const id = Number.parseInt(uuid.slice(UUID_PREFIX.length), 16);
  return Number.isSafeInteger(id) && uuidOf(id) === uuid ? id : 0;
}
