/**
 * What a home refuses or forgets, so that Kafka's producers take bounded space. These rules are the leader's, so a
 * release may change them. None of them aborts a transaction, because Flink would lose the data of a checkpoint.
 */
import type { RemovalClock } from '../../broker/removal-clock.ts';
import type { Home } from './home.ts';
import { isFull } from './limits.ts';
import { type Command, memoryOf, memoryOfClaim, type ProducerRequest, type Refusal } from './machine/index.ts';

/** Above this memory for producers without an open transaction, a home forgets the ids that were idle longest. */
export const MEMORY_BYTES_MAX: number = 32 * 1024 * 1024;
/** Open transactions are not forgotten. If all producers take this much memory, the home lets nothing grow. */
const CROWDED_BYTES = 2 * MEMORY_BYTES_MAX;
const FORGOTTEN_AT_ONCE = 1_000;
const IDLE_MS_MAX = 7 * 24 * 3_600_000;
const TRANSACTION_BYTES_MAX = 1024 * 1024 * 1024;
const PARTS_MAX = 100_000;
const CLAIM_BYTES_MAX = 1024 * 1024;

export function refusalByLimits(home: Home, request: ProducerRequest): Refusal | undefined {
  const { all, memoryBytes } = home.machine.producers;
  const [producer, isCrowded] = [all.get(request.id), memoryBytes > CROWDED_BYTES];
  if (request.kind === 'init') return producer === undefined && isCrowded ? 'busy' : undefined;
  if (request.kind === 'end') {
    // Concurrent claims may each have passed their check.
    return request.isCommit && producer && memoryOfClaim(producer.claim) > CLAIM_BYTES_MAX ? 'too-large' : undefined;
  }
  if (request.kind === 'claim' && memoryOfClaim(request.claim) > CLAIM_BYTES_MAX) return 'too-large';
  // A batch or offsets can open a transaction too.
  if (producer?.phase !== 'open') return isCrowded || isFull(home) ? 'busy' : undefined;
  if (request.kind === 'open') return undefined;
  const isTooLarge =
    request.kind === 'claim'
      ? memoryOfClaim(producer.claim) + memoryOfClaim(request.claim) > CLAIM_BYTES_MAX
      : producer.bytes > TRANSACTION_BYTES_MAX || producer.parts.length >= PARTS_MAX;
  return isCrowded || isTooLarge ? 'too-large' : undefined;
}

/** The commands that forget the next idle or surplus ids. */
export function forgettable({ machine: { producers } }: Home, clock: RemovalClock): readonly Command[] {
  const due: Command[] = [];
  let keptBytes = producers.memoryBytes;
  for (const producer of producers.open) keptBytes -= memoryOf(producer);
  for (const producer of producers.all.values()) {
    const { id, opened, openedAtMs, phase } = producer;
    if (keptBytes <= MEMORY_BYTES_MAX && !clock.isExpired(IDLE_MS_MAX, openedAtMs)) break;
    if (phase === 'open' || phase === 'committing') continue;
    keptBytes -= memoryOf(producer);
    if (due.push({ kind: 'forget', id, opened }) === FORGOTTEN_AT_ONCE) break;
  }
  return due;
}
