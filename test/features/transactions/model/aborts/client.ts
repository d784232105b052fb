/** The model's client. It does only what one of the real clients does. */
import { must } from '../state.ts';
import {
  type Answer,
  type Client,
  type ClientName,
  FAULTS,
  type Fault,
  GROUP,
  type Mishap,
  newAttempt,
  type Request,
  type Scene,
  type State,
  withTarget,
} from './state.ts';

export type Event = readonly [name: string, effect: (state: State) => unknown, mishap?: Mishap];

interface Traits {
  /** A failed batch leaves its sequence number to the next batch. */
  readonly rewinds: boolean;
  readonly givesUp: boolean;
  readonly repeats: readonly Request['kind'][];
  /** Each call that sends offsets adds the group again. */
  readonly addsEachTime: boolean;
  /** It sends an abort also without an addition, and after a failed commit. */
  readonly abortsAlways: boolean;
}

const ALL: Traits['repeats'] = ['add', 'batch', 'offsets', 'commit', 'abort'];

export const CLIENTS: Readonly<Record<ClientName, Traits>> = {
  KafkaJS: { rewinds: true, givesUp: true, repeats: ['batch'], addsEachTime: true, abortsAlways: false },
  '@platformatic/kafka': { rewinds: false, givesUp: true, repeats: ALL, addsEachTime: false, abortsAlways: true },
  aiokafka: { rewinds: false, givesUp: false, repeats: ALL, addsEachTime: false, abortsAlways: false },
};

function isOrdered({ kind }: Request): boolean {
  return kind !== 'batch' && kind !== 'offsets';
}

/** Sends the next request of the client's call, if it waits for none. */
export function send({ client, connections, net }: State): void {
  const [request] = client.plan;
  if (client.isWaiting || client.isDone || request === undefined) return;
  if (request.kind === 'batch') request.sequence ??= client.sequences[request.target]!++;
  (isOrdered(request) ? connections.at(-1)!.queue : net).push({ ...request, isAwaited: true });
  client.isWaiting = true;
}

/** Ends the run, and fails it unless the scene allows this fault. */
export function report(state: State, fault: Fault, scene: Scene): void {
  const isShared = scene.isCompared === true && state.kafkaRun === 'wrong';
  must(isShared || scene.ignored?.includes(fault) === true, fault);
  state.client.isDone = true;
}

export function receive(state: State, { error }: Answer, scene: Scene): void {
  const { client } = state;
  const { attempt } = client;
  const { rewinds, abortsAlways } = CLIENTS[scene.client];
  const { kind, target } = client.plan.shift()!;
  const hasContent = attempt.tags.length > 0 || attempt.rows.some(Boolean);
  client.isWaiting = false;
  if (error !== undefined) {
    if (scene.mustContinue) report(state, FAULTS.refused, scene);
    if (error === 'denied' && attempt.isCommitted) report(state, FAULTS.denied, scene);
    if (kind === 'batch' && rewinds) client.sequences[target]! -= 1;
    client.plan = [];
    attempt.hasFailed = true;
    client.isDone ||= scene.endsAfterFailure === true || kind === 'abort' || (kind === 'commit' && !abortsAlways);
    return;
  }
  if (kind === 'add') attempt.added = withTarget(attempt.added, target);
  if ((kind !== 'commit' && kind !== 'abort') || client.isDone) return;
  if (hasContent && attempt.isCommitted !== (kind === 'commit'))
    report(state, kind === 'commit' ? FAULTS.lost : FAULTS.undone, scene);
  if (kind === 'commit') client.position = client.position.map((next, input) => attempt.rows[input] || next);
  beginNext(client, scene);
}

function beginNext(client: Client, scene: Scene): void {
  Object.assign(client, { transaction: client.transaction + 1, attempt: newAttempt(), plan: [] });
  client.isDone ||= client.transaction === scene.transactions;
}

export function reconnect({ connections }: State): void {
  connections.push({ queue: [], token: 0 });
}

/** The calls that the application can make. */
export function* callsOf({ attempt, transaction, position, pending }: Client, scene: Scene): Generator<Event> {
  const { addsEachTime, abortsAlways } = CLIENTS[scene.client];
  const additionOf = (target: number, isDue: boolean): Request[] =>
    isDue || !attempt.added.includes(target) ? [{ kind: 'add', target }] : [];
  const mayGrow = !attempt.hasFailed && attempt.steps < scene.steps;
  for (const target of mayGrow ? scene.targets : []) {
    const tag = `${transaction}.${attempt.steps}`;
    const sendBatch = ({ client }: State): void => {
      client.attempt.steps += 1;
      client.attempt.tags.push(tag);
      client.plan = [...additionOf(target, false), { kind: 'batch', target, tag }];
    };
    yield [`the client sends ${tag} to target ${target}`, sendBatch];
    const overtake = ({ client }: State): void => {
      client.pending = { kind: 'batch', target, tag };
      client.plan = [{ kind: 'abort', target: 0 }];
    };
    if (abortsAlways) yield [`the client aborts before it has sent ${tag} to target ${target}`, overtake, 'pending'];
  }
  if (pending !== undefined) {
    const resume = ({ client }: State): void => {
      client.plan = [...additionOf(pending.target, false), { ...pending }];
      delete client.pending;
    };
    yield [`the send of ${pending.tag} continues`, resume];
  }
  for (const input of mayGrow ? scene.inputs : []) {
    const next = (attempt.rows[input] || position[input]!) + 1;
    const sendOffset = ({ client }: State): void => {
      client.attempt.steps += 1;
      client.attempt.rows[input] = next;
      client.plan = [...additionOf(GROUP, addsEachTime), { kind: 'offsets', target: input, next }];
    };
    yield [`the client sends offset ${next} of input ${input}`, sendOffset];
  }
  if (attempt.steps === 0 && transaction > 0) yield ['the idle connection closes', reconnect, 'idle'];
  if (attempt.steps === 0) return;
  const commit = ({ client }: State): void => {
    client.attempt.isAsked = true;
    client.plan = [{ kind: 'commit', target: 0 }];
  };
  const abort = ({ client }: State): void => {
    if (attempt.added.length === 0 && !abortsAlways) beginNext(client, scene);
    else client.plan = [{ kind: 'abort', target: 0 }];
  };
  if (!attempt.hasFailed) yield ['the client commits', commit];
  yield ['the client aborts', abort];
}

/** What the client can do after a mishap has left its request without a response. */
export function* reactionsTo(
  [name, effect, mishap]: Required<Event>,
  { plan }: Client,
  scene: Scene,
): Generator<Event> {
  const { repeats, givesUp } = CLIENTS[scene.client];
  if (mishap === 'reconnect' && !isOrdered(plan[0]!)) return;
  const stopWaiting = (state: State): void => {
    effect(state);
    for (const request of [...state.net, ...state.connections.flatMap(({ queue }) => queue)]) delete request.isAwaited;
    state.client.isWaiting = false;
  };
  const giveUp = (state: State): void => {
    stopWaiting(state);
    receive(state, { error: 'other' }, scene);
  };
  if (repeats.includes(plan[0]!.kind)) yield [`${name}, and the client repeats it`, stopWaiting, mishap];
  if (givesUp) yield [`${name}, and the client gives it up`, giveUp, mishap];
}
