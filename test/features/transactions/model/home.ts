/** The model's home of a transactional id, and its coordinator of the group. */
import {
  type Answer,
  type Coordinator,
  type Group,
  INPUTS,
  type Membership,
  must,
  newProducer,
  type Part,
  type Producer,
  type Request,
  type Rules,
  type Scene,
  type State,
} from './state.ts';

/** A request that has to wait gets `busy`. A commit that begins gets `pending`. */
export type Result = Answer | 'busy' | 'pending';

export function applyAtHome(state: Pick<State, 'homes' | 'net'>, request: Request, rules: Rules): Result {
  const { kind, id, epoch } = request;
  if (kind === 'init') return init(state.homes, request, rules);
  let producer = state.homes[id]!;
  if (kind === 'commit' && epoch === producer.committed) return {};
  if (epoch === producer.epoch + 1 && producer.phase === 'committing') return 'busy';
  if (epoch === producer.epoch + 1 && (producer.phase === 'committed' || producer.phase === 'aborted')) {
    producer = newProducer(epoch, null, producer.committed);
    state.homes[id] = producer;
  }
  if (epoch !== producer.epoch) return { error: 'fenced' };
  if (kind === 'commit' || kind === 'abort') return end(state.net, producer, request, rules);
  const { phase } = producer;
  if (phase === 'fenced') return { error: 'fenced' };
  if (phase === 'refused' || phase === 'aborted') return { error: 'abortable' };
  if (kind === 'add' && phase === 'committing') return 'busy';
  if (phase === 'idle' || (kind === 'add' && phase !== 'open'))
    Object.assign(producer, { phase: 'open', opened: producer.opened + 1 });
  if (producer.phase !== 'open') return { error: 'fatal' };
  if (kind === 'add') return { opened: producer.opened };
  return kind === 'produce' ? stage(producer, request as Part, rules) : claim(producer, request, rules);
}

function init(homes: State['homes'], { id, epoch }: Request, rules: Rules): Result {
  const before = homes[id];
  if (before === undefined) {
    homes[id] = newProducer(0, null, null);
    return { epoch: 0 };
  }
  if (epoch !== null && epoch !== before.epoch && epoch !== before.epoch + 1)
    return epoch === before.previous ? { epoch: before.epoch } : { error: 'fenced' };
  if (before.phase === 'committing') return 'busy';
  const isKept = before.phase === 'committed' || rules.keptVerdict === 'always';
  homes[id] = newProducer(before.epoch + (rules.initSkips ? 2 : 1), epoch, isKept ? before.epoch : before.committed);
  return { epoch: homes[id].epoch };
}

function stage(producer: Producer, { sequence, tag, input }: Part, rules: Rules): Answer {
  if (producer.parts.some((part) => part.sequence === sequence)) return {};
  if (rules.sequences && sequence !== producer.sequence) return { error: 'abortable' };
  producer.parts.push({ sequence, tag, input });
  producer.sequence = sequence + 1;
  return {};
}

function claim(producer: Producer, { claimant, input, tag, named, isSaved }: Request, rules: Rules): Answer {
  const [partition, next] = INPUTS[input!]!;
  const floor = rules.risingOffsets ? producer.floor[partition]! : 0;
  const isOther = producer.claim !== null && JSON.stringify(producer.claim.claimant) !== JSON.stringify(claimant);
  if ((named ?? producer.opened) !== producer.opened || next < floor || isOther) return { error: 'abortable' };
  if (next === floor && !isSaved) return { error: 'abortable' };
  if (next < (producer.claim?.rows[partition] ?? 0)) return { error: 'abortable' };
  producer.claim ??= { claimant: claimant!, rows: [0, 0], tag: null };
  if (next === floor) return {};
  producer.claim.rows[partition] = next;
  producer.claim.tag ??= tag!;
  return {};
}

export function close(producer: Producer, phase: Producer['phase']): void {
  Object.assign(producer, { phase, parts: [], claim: null, verdict: null });
}

function end(net: readonly Request[], producer: Producer, { kind, named, id }: Request, rules: Rules): Result {
  const { phase } = producer;
  if (phase === 'committing') return 'busy';
  if (phase === 'committed') return kind === 'commit' ? {} : { error: 'fatal' };
  if (kind === 'abort') {
    // At best, the nodes know of the requests that have reached one of them.
    const isSeen = net.some((other) => other.id === id && other.hop === 'home');
    const endsEpoch = { always: true, never: false, 'if a node has a request': isSeen }[rules.abortEndsEpoch];
    close(producer, endsEpoch || phase === 'aborted' ? 'aborted' : 'reusable');
    return {};
  }
  if (phase === 'refused') return { error: 'abortable' };
  if (phase !== 'open') return { error: phase === 'fenced' ? 'fenced' : 'fatal' };
  if (named !== producer.opened && (producer.opened > 1 || !rules.provenCommit)) {
    const isEmpty = producer.parts.length === 0 && !producer.claim?.rows.some(Boolean);
    if (isEmpty && rules.emptyIsRepeat) {
      if (rules.emptyIsRenamed) producer.opened += 1;
      return {};
    }
    close(producer, 'refused');
    return { error: 'abortable' };
  }
  producer.phase = 'committing';
  producer.floor = producer.floor.map((next, partition) => Math.max(next, producer.claim?.rows[partition] ?? 0));
  return 'pending';
}

/** The check of TxnOffsetCommit. @returns the claimant, or undefined. */
export function admit({ memory, stamp }: Coordinator, request: Request, rules: Rules): Membership | undefined {
  const { member = null, generation } = request;
  if (member === null) return { member, generation: rules.storedVerdict ? stamp : memory.generation };
  return memory.member === member && memory.generation === generation ? { member, generation } : undefined;
}

export function isValid({ memory, stored, stamp }: Group, { member, generation }: Membership, rules: Rules): boolean {
  if (member === null) return generation === (rules.storedVerdict ? stamp : memory.generation);
  const judge = rules.storedVerdict ? stored : memory;
  return judge.member === member && judge.generation === generation;
}

export function hold({ group, passed }: State, producer: Producer, rules: Rules): void {
  const { claim } = producer;
  producer.verdict = claim === null || isValid(group, claim.claimant, rules) ? 'held' : 'refused';
  if (producer.verdict !== 'held' || claim === null) return;
  must(claim.tag === null || !passed.includes(claim.tag), 'a stable offset was replaced');
  group.isFlagged = true;
  group.holds += 1;
}

export function finish(state: State, producer: Producer, scene: Scene): void {
  const { parts, claim, verdict } = producer;
  close(producer, verdict === 'held' ? 'committed' : 'refused');
  if (verdict !== 'held') return;
  const { position } = state.group;
  const rows = claim?.rows ?? [0, 0];
  if (claim !== null) state.group.holds -= 1;
  for (const { tag } of parts) must(!state.denied.includes(tag), 'an aborted record was published');
  if (parts.length === 0 && !rows.some(Boolean)) return;
  must(parts.length === 1 && state.asked.includes(parts[0]!.tag), 'a transaction was torn or mixed');
  const { input, tag } = parts[0]!;
  const [partition, next] = INPUTS[input]!;
  must(rows[partition] === next, 'a transaction was torn or mixed');
  const isForward = rows.every((each, at) => each === 0 || each >= position[at]!);
  must(isForward || scene.isUnfenced === true, 'an offset moved back');
  must(input === state.output.length || scene.isUnfenced === true, 'an input was doubled or skipped');
  state.output.push(tag);
  for (const [at, each] of rows.entries()) if (each > 0) position[at] = each;
}
