/** The rules of work queues, checked after each command and each trim on each replica of a partition. */

import { decodeQueueCommand } from '../../../src/features/queues/machine/commands.ts';
import { isAck } from '../../../src/features/queues/machine/index.ts';
import { type OffsetRange, offsetsOf } from '../../../src/features/queues/machine/offset-set.ts';
import { PARKED_GRANT, type Queue } from '../../../src/features/queues/machine/queue.ts';
import type { DeliveryState, OpenRecord, QueueCommand } from '../../../src/features/queues/machine/types.ts';
import { tokenAt } from '../../../src/machines/index.ts';
import { crc32c } from '../../../storage/index.ts';
import { atOnce } from '../../partition/support/state-bytes.ts';
import type { QueueStep } from '../world/observer.ts';
import { type Invariant, Violation } from './view.ts';

/** Encoding the state takes longer than applying an entry. */
const COMPARED_EVERY = 8;
/** The changes that may settle a record which was never given out. */
const SKIPPING: readonly QueueChange['kind'][] = ['trim', 'skip', 'import', 'drop', 'cancel', 'admit', 'readmit'];
const DEFERRING: readonly QueueChange['kind'][] = ['defer', 'admit', 'readmit'];

/** Replicas of a partition have equal bytes in their queues at equal indexes. */
export function queuesStayEqual(): Invariant {
  const sums = new Map<string, number>();
  return {
    queued({ id }, { index, at, machine }) {
      if (index % COMPARED_EVERY !== 0) return;
      const sum = crc32c(atOnce(machine.freeze().encode()));
      const key = `${id}/${index}/${at}`;
      const known = sums.get(key) ?? sum;
      sums.set(key, known);
      if (known !== sum) throw new Violation(`group ${id}: the queues of two replicas differ after command ${index}`);
    },
  };
}

export type QueueChange = QueueCommand | { readonly kind: 'trim'; readonly logStart: number };

export function changeOf({ change }: QueueStep): QueueChange {
  return change instanceof Uint8Array ? decodeQueueCommand(change) : { kind: 'trim', ...change };
}

/** The grant of the leases that a step begins. */
export function tokenOf({ machine, index }: QueueStep): number {
  return tokenAt(machine.tokens, index);
}

/** Records that are given and not settled, also those that wait for their time. */
export function openIn(queue: Queue): ReadonlyMap<number, OpenRecord> {
  if (queue.postponed.size === 0) return queue.open;
  const postponed = Array.from(queue.postponed.from(), ({ offset }) => [offset, queue.find(offset)!] as const);
  return new Map([...queue.open, ...postponed]);
}

/** Delayed jobs are described again each time. */
export function isSame(a: OpenRecord | undefined, b: OpenRecord | undefined): boolean {
  return a === b || JSON.stringify(a) === JSON.stringify(b);
}

/**
 * A record has one holder, who gets it under a grant that is higher than the ones before. A settled record is never
 * given out again. `next`, `ahead`, open and settled records account for all that were given out. Records on their way
 * to another partition stay as they are until they arrived, or were recalled.
 */
export function queuesKeepTheirRules(): Invariant {
  const isNew = firstSteps();
  return {
    queued({ id }, step) {
      // The other replicas are compared with this one.
      if (!isNew(id, step)) return;
      const change = changeOf(step);
      if (change.kind === 'take' && change.ranges.some(({ last }) => last >= step.tail)) {
        throw new Violation(`group ${id}: a lease precedes its record: ${JSON.stringify(change)} at ${step.index}`);
      }
      for (const queue of step.machine.all()) {
        const before = step.before.get(queue.name);
        const problem =
          countProblem(queue) ??
          (before?.id !== queue.id
            ? undefined
            : (givenProblem(before, queue, change) ??
              recordProblem(before, queue, change, tokenOf(step)) ??
              lotProblem(before, queue, change)));
        if (problem === undefined) continue;
        throw new Violation(`group ${id}: ${problem}: by ${JSON.stringify(change)} at ${step.index}`);
      }
    },
  };
}

/** Whether a replica of the group is the first one that takes a step. */
export function firstSteps(): (group: number, step: QueueStep) => boolean {
  const last = new Map<number, { readonly index: number; readonly at: number }>();
  return (group, { index, at }) => {
    const before = last.get(group) ?? { index: 0, at: 0 };
    if (index < before.index || (index === before.index && at <= before.at)) return false;
    last.set(group, { index, at });
    return true;
  };
}

function countProblem(queue: Queue): string | undefined {
  const lots = [...queue.targets.values()].flatMap(({ inFlight = [] }) => offsetsOf(inFlight));
  const underWay = new Set(lots);
  if (underWay.size < lots.length) return 'a record is in two lots';
  for (const [offset, { worker, reason }] of queue.open) {
    if (!queue.isDispatched(offset)) return `${offset} is open and was never given out`;
    if (worker !== undefined && queue.leasedBy(worker).get(offset) === undefined)
      return `${offset} is not with its worker`;
    const isLeaving = queue.unsent.has(offset) || underWay.has(offset);
    if ((reason !== undefined) !== isLeaving) return `${offset} leaves without a reason, or stays with one`;
  }
  const held = [...queue.workers].reduce((sum, worker) => sum + queue.leasedBy(worker).size, 0);
  const worked = [...queue.open.values()].filter(({ worker }) => worker !== undefined).length;
  if (held !== worked) return `workers hold ${held} records, and ${worked} are with one`;
  for (const { offset } of queue.postponed.from()) {
    if (queue.open.has(offset) || queue.dead.has(offset)) return `${offset} is postponed, and not only that`;
  }
  for (const { offset } of queue.dead.from()) if (!queue.isSettled(offset)) return `${offset} is dead, and open`;
  return queue.ahead.runs().some(({ first }) => first <= queue.next)
    ? `next is ${queue.next}, behind ahead`
    : undefined;
}

/** Every record that was given out before still is; each new one is open, unless skipped, trimmed or imported. */
function givenProblem(before: Queue, queue: Queue, change: QueueChange): string | undefined {
  const isKept = before.ahead.runs().every(({ first, last }) => queue.isDispatched(first) && queue.isDispatched(last));
  if (queue.next < before.next || !isKept) return 'what was given out is no more';
  if (SKIPPING.includes(change.kind)) return undefined;
  const given = givenCount(queue) - givenCount(before);
  const opened = [...openIn(queue).keys()].filter((offset) => !before.isDispatched(offset)).length;
  return given === opened ? undefined : `${given} records were given out, and ${opened} opened`;
}

function givenCount({ next, ahead }: Queue): number {
  return ahead.runs().reduce((sum, { first, last }) => sum + last - first + 1, next);
}

function recordProblem(before: Queue, queue: Queue, change: QueueChange, token: number): string | undefined {
  const [open, openBefore] = [openIn(queue), openIn(before)];
  for (const [offset, record] of open) {
    const old = openBefore.get(offset);
    if (isSame(old, record)) continue;
    // A dead letter was sent back.
    if (change.kind === 'reopen' && old === undefined && isIn(offset, change.ranges)) continue;
    // A restore or a promotion opens the jobs that were open in another cluster.
    if (change.kind === 'import' && old === undefined && change.jobs.some((job) => job.offset === offset)) continue;
    if (change.kind === 'import-standings' && change.jobs.some((job) => job.offset === offset)) continue;
    const problem =
      old === undefined
        ? before.isDispatched(offset)
          ? 'is settled, and was given out again'
          : newRecordProblem(record, change, firstGrantOf(queue, change, token))
        : changedRecordProblem(offset, old, record, change, token);
    if (problem !== undefined) return `${offset} ${problem}: ${JSON.stringify(old)} became ${JSON.stringify(record)}`;
  }
  for (const [offset, record] of openBefore) {
    if (!open.has(offset) && !maySettle(before, offset, record, change)) {
      return `${offset} was settled: ${JSON.stringify(record)}`;
    }
  }
  return undefined;
}

function firstGrantOf({ id }: Queue, { kind }: QueueChange, token: number): number {
  return kind === 'park' ? PARKED_GRANT : DEFERRING.includes(kind) ? id : token;
}

function newRecordProblem({ grant, worker }: OpenRecord, change: QueueChange, token: number): string | undefined {
  if (grant !== token) return 'has the grant of another entry';
  return worker === (change.kind === 'take' ? change.worker : undefined) ? undefined : 'has another worker';
}

function changedRecordProblem(
  offset: number,
  old: OpenRecord,
  record: OpenRecord,
  change: QueueChange,
  token: number,
): string | undefined {
  const { grant, worker, deliveries } = record;
  if (change.kind === 'take') {
    if (old.worker !== undefined || old.reason !== undefined) return 'was taken from its holder';
    if (grant !== token || grant <= old.grant) return 'has a grant that does not rise';
    return worker === change.worker && deliveries === old.deliveries + 1 ? undefined : 'was given out wrongly';
  }
  if (change.kind === 'settle' && change.settlement.kind === 'unlease') {
    const isFirstLease = old.grant === change.grant && old.worker !== undefined && old.deliveries === 1;
    const isUndone = worker === undefined && deliveries === 0 && grant < old.grant;
    return isFirstLease && isUndone && isIn(offset, change.ranges) ? undefined : 'was unleased wrongly';
  }
  if (grant !== old.grant) return 'has a new grant without a take';
  return sameGrantProblem(offset, old, record, change);
}

/** Checks a change that leaves the grant of a record as it is. */
function sameGrantProblem(
  offset: number,
  old: OpenRecord,
  { grant, worker, deliveries }: OpenRecord,
  change: QueueChange,
): string | undefined {
  // A carried job keeps the time of its record.
  if (change.kind === 'carry')
    return worker === old.worker && deliveries === old.deliveries ? undefined : 'was carried wrongly';
  if (change.kind === 'adjust') {
    const isOwn = change.grant === grant && isIn(offset, change.ranges);
    return isOwn && worker === old.worker && deliveries === old.deliveries ? undefined : 'was adjusted wrongly';
  }
  if (change.kind === 'forgive') {
    const isOwn = change.grant === grant && isIn(offset, change.ranges) && worker !== undefined;
    return isOwn && worker === old.worker && deliveries === old.deliveries + 1 ? undefined : 'was forgiven wrongly';
  }
  if (change.kind === 'reopen') {
    // An answer ends the delay of a job.
    const isWoken = old.worker === undefined && worker === undefined && deliveries === old.deliveries;
    return isWoken && isIn(offset, change.ranges) ? undefined : 'was woken wrongly';
  }
  if (change.kind === 'delay') {
    const isIdle = old.worker === undefined && worker === undefined && deliveries === old.deliveries;
    return isIdle && offset === change.offset ? undefined : 'was delayed wrongly';
  }
  if (change.kind === 'lose' || change.kind === 'lost' || (change.kind === 'expire' && isIn(offset, change.ranges)))
    return change.worker === old.worker ? undefined : 'was lost by another worker';
  const isSettled = change.kind === 'settle' && change.grant === grant && isIn(offset, change.ranges);
  return isSettled && worker === undefined ? undefined : 'changed without its holder';
}

function maySettle(before: Queue, offset: number, { grant, reason, worker }: OpenRecord, change: QueueChange): boolean {
  switch (change.kind) {
    case 'settle':
      return (
        (isAck(change.settlement) || change.settlement.kind === 'discard') &&
        change.grant === grant &&
        isIn(offset, change.ranges)
      );
    case 'delivered':
    case 'dead-lettered': {
      const route = before.targets.get(change.target);
      return route?.inFlight !== undefined && isAt(route, change) && isIn(offset, route.inFlight);
    }
    case 'skip':
    case 'drop':
    case 'cancel':
      return isIn(offset, change.ranges);
    case 'trim':
      return offset < change.logStart && reason === undefined;
    case 'admit':
      return (
        change.jobs.some((job) => job.offset > offset && job.claim === 'replace') && (worker ?? reason) === undefined
      );
    case 'recover':
      return change.disputed.includes(offset) && (worker ?? reason) === undefined;
    case 'uncarry':
      return offset < change.before && reason === undefined;
    case 'carry':
      return change.replaces.length > 0 && reason === undefined && change.jobs.every((job) => job.offset !== offset);
    default:
      return false;
  }
}

function lotProblem(before: Queue, queue: Queue, change: QueueChange): string | undefined {
  for (const target of new Set([...before.targets.keys(), ...queue.targets.keys()])) {
    const [old, route] = [before.targets.get(target), queue.targets.get(target)];
    if (old === route) continue;
    const what = `the route to group ${target}: ${JSON.stringify(old)} became ${JSON.stringify(route)}`;
    const isOwn = 'target' in change && change.target === target;
    if (!isOwn) return `${what} without a command`;
    if (change.kind === 'abort') continue;
    if (change.kind === 'begin-batch' && old?.inFlight !== undefined) return `${what} while a batch is in flight`;
    const isNext = old === undefined || change.epoch > old.epoch ? change.sequence === 0 : isAt(old, change);
    if (!isNext) return `${what} out of turn`;
  }
  return undefined;
}

function isAt(route: DeliveryState, { epoch, sequence }: Pick<DeliveryState, 'epoch' | 'sequence'>): boolean {
  return route.epoch === epoch && route.sequence === sequence;
}

function isIn(offset: number, ranges: readonly OffsetRange[]): boolean {
  return ranges.some(({ first, last }) => first <= offset && offset <= last);
}
