/**
 * What a home refuses or forgets, so that Kafka's producers take bounded space. These rules are the leader's, so a
 * release may change them. None of them aborts a transaction, because Flink would lose the data of a checkpoint.
 */
import type { RemovalClock } from '../../broker/nodes/removal-clock.ts';
import type { Home } from './home.ts';
import { isFull } from './limits.ts';
import {
  type Command,
  memoryOf,
  memoryOfClaim,
  type Producer,
  type ProducerRequest,
  type Refusal,
} from './machine/index.ts';

/** Above this memory for producers without an open transaction, a home forgets idle ids. */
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
  if (request.kind === 'open' && producer.added === undefined) return undefined;
  if (request.kind === 'open') return isCrowded ? 'too-large' : undefined;
  const isTooLarge =
    request.kind === 'claim'
      ? memoryOfClaim(producer.claim) + memoryOfClaim(request.claim) > CLAIM_BYTES_MAX
      : producer.bytes > TRANSACTION_BYTES_MAX || producer.parts.length >= PARTS_MAX;
  return isCrowded || isTooLarge ? 'too-large' : undefined;
}

/** The commands that forget the next expired or surplus ids. */
export function forgettable({ machine: { producers } }: Home, clock: RemovalClock): readonly Command[] {
  let keptBytes = producers.memoryBytes;
  for (const producer of producers.open) keptBytes -= memoryOf(producer);
  let due = expiredAmong(producers.all.values(), clock);
  if (due.length === 0 && keptBytes > MEMORY_BYTES_MAX)
    due = surplusAmong([...producers.all.values()].filter(isIdle), keptBytes - MEMORY_BYTES_MAX);
  return due.map(({ id, opened }) => ({ kind: 'forget', id, opened }));
}

function isIdle({ phase }: Producer): boolean {
  return phase !== 'open' && phase !== 'committing';
}

function expiredAmong(oldestFirst: Iterable<Producer>, clock: RemovalClock): readonly Producer[] {
  const expired: Producer[] = [];
  for (const producer of oldestFirst) {
    if (expired.length === FORGOTTEN_AT_ONCE || !clock.isExpired(IDLE_MS_MAX, producer.openedAtMs)) break;
    if (isIdle(producer)) expired.push(producer);
  }
  return expired;
}

/** Repeatedly takes the oldest id of the user whose ids have the most memory, so that no user displaces another. */
function surplusAmong(oldestFirst: readonly Producer[], surplusBytes: number): readonly Producer[] {
  const users = Array.from(Map.groupBy(oldestFirst, ({ user }) => user).values(), (own) => ({
    rest: own.values(),
    bytes: own.reduce((sum, producer) => sum + memoryOf(producer), 0),
  }));
  const largest = users.sort((a, b) => b.bytes - a.bytes).slice(0, FORGOTTEN_AT_ONCE);
  const surplus: Producer[] = [];
  let freedBytes = 0;
  while (freedBytes < surplusBytes && surplus.length < Math.min(FORGOTTEN_AT_ONCE, oldestFirst.length)) {
    const user = largest.reduce((most, each) => (each.bytes > most.bytes ? each : most));
    const producer: Producer = user.rest.next().value!;
    user.bytes -= memoryOf(producer);
    freedBytes += memoryOf(producer);
    surplus.push(producer);
  }
  return surplus;
}
