/** Visits every order of the model's events within a budget of mishaps, breadth first. */
import { createHash } from 'node:crypto';
import type { Finding } from '../search.ts';
import { Violation } from '../state.ts';
import { atHome, atKafka } from './brokers.ts';
import { callsOf, type Event, reactionsTo, receive, reconnect, report, send } from './client.ts';
import {
  type Answer,
  type Client,
  FAULTS,
  type Fault,
  initialState,
  type Request,
  type Rules,
  type Scene,
  type State,
} from './state.ts';

/** The broker whose answers the client gets. */
export type Server = Rules | 'Kafka';

/** What is wrong with a commit, if anything. Offsets that change nothing do not count. */
function faultOf({ attempt, position }: Client, { committed }: Answer): Fault | undefined {
  if (committed === undefined) return undefined;
  const { parts, rows, before } = committed;
  const changed = [...rows.keys()].filter((input) => rows[input]! > 0 && rows[input] !== before[input]);
  if (parts.some(({ tag }) => !attempt.tags.includes(tag))) return FAULTS.record;
  if (changed.some((input) => rows[input] !== (attempt.rows[input] || position[input]))) return FAULTS.offset;
  const hasAllRows = attempt.rows.every((next, input) => next === 0 || next === (rows[input] || before[input]));
  const isWhole = parts.length === attempt.tags.length && hasAllRows;
  return (attempt.isAsked ? isWhole : parts.length + changed.length === 0) ? undefined : FAULTS.torn;
}

function deliverToKafka(state: State, request: Request): void {
  const answer = atKafka(state.kafka, request);
  if (state.kafkaRun !== 'right') return;
  if (faultOf(state.client, answer) !== undefined) state.kafkaRun = 'wrong';
  // Kafka also refuses an abort after a delayed commit has cut the transaction short, but that is an accident.
  if (request.kind === 'abort' && request.isAwaited && state.kafka.phase === 'idle') state.kafkaRun = 'ended';
}

function deliver(state: State, request: Request, scene: Scene, server: Server): Answer {
  const { client } = state;
  if (scene.isCompared) deliverToKafka(state, request);
  const answer = server === 'Kafka' ? atKafka(state.kafka, request) : atHome(state.home, request, server);
  const fault = faultOf(client, answer);
  if (fault !== undefined) report(state, fault, scene);
  if (answer.committed !== undefined) client.attempt.isCommitted = client.attempt.isAsked;
  if (request.isAwaited) receive(state, answer, scene);
  return answer;
}

function arrivalOf({ isAwaited, token: _, ...fields }: Request): string {
  return `${isAwaited ? 'the' : 'a late'} request ${JSON.stringify(fields)} arrives`;
}

function* eventsOf({ client, connections, net }: State, scene: Scene, server: Server): Generator<Event> {
  if (client.plan.length === 0) yield* callsOf(client, scene);
  if (client.isWaiting) {
    yield* reactionsTo(['the request times out', () => undefined, 'timeout'], client, scene);
    yield* reactionsTo(['the connection breaks', reconnect, 'reconnect'], client, scene);
  }
  for (const [at, { queue, token }] of connections.entries()) {
    if (queue[0] === undefined) continue;
    const take = (state: State): Request => ({ ...state.connections[at]!.queue.shift()!, token });
    const arrive = (state: State): void => {
      state.connections[at]!.token = deliver(state, take(state), scene, server).token ?? token;
    };
    const leave = (state: State): number => state.net.push(take(state));
    yield [arrivalOf(queue[0]), arrive];
    if (queue[0].isAwaited) yield* reactionsTo(['the node stops waiting for the home', leave, 'relay'], client, scene);
  }
  for (const [at, request] of net.entries())
    yield [arrivalOf(request), (state) => deliver(state, state.net.splice(at, 1)[0]!, scene, server)];
}

/** Sends what is due, and forgets what can no longer matter. This only saves states. */
function simplified(state: State): string {
  send(state);
  const texts = state.net.map((each) => JSON.stringify(each));
  state.net = texts.sort().map((each) => JSON.parse(each));
  state.connections = state.connections.filter(({ queue }, at, all) => queue.length > 0 || at === all.length - 1);
  return JSON.stringify(state);
}

/** @returns undefined if no order of events has a fault. */
export function search(scene: Scene, server: Server): Finding | undefined {
  const hashOf = (text: string): string => createHash('md5').update(text).digest('binary');
  const queue = [simplified(initialState(scene))];
  const visited = new Set(queue.map(hashOf));
  const origins: (readonly [from: number, event: string] | undefined)[] = [undefined];
  const traceTo = (at: number): string[] => (origins[at] ? [...traceTo(origins[at][0]), origins[at][1]] : []);
  let isCompleted = false;
  for (const [at, key] of queue.entries()) {
    const before: State = JSON.parse(key);
    queue[at] = '';
    for (const [name, effect, mishap] of eventsOf(before, scene, server)) {
      if (mishap !== undefined && (before.budget === 0 || !scene.mishaps.includes(mishap))) continue;
      const state: State = JSON.parse(key);
      if (mishap !== undefined) state.budget -= 1;
      try {
        effect(state);
      } catch (error) {
        if (!(error instanceof Violation)) throw error;
        return { fault: error.message, trace: [...traceTo(at), name] };
      }
      isCompleted ||= state.client.transaction === scene.transactions;
      if (state.client.isDone) continue;
      const next = simplified(state);
      const { size } = visited;
      if (visited.add(hashOf(next)).size === size) continue;
      queue.push(next);
      origins.push([at, name]);
    }
  }
  return isCompleted ? undefined : { fault: 'no run ends all transactions', trace: [] };
}
