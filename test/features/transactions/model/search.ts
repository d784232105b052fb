/** Visits every order of the model's events within a budget of faults, breadth first. */
import { createHash } from 'node:crypto';
import { join, read, receive, restart, send, stopWaiting, tagOf } from './clients.ts';
import { admit, applyAtHome, close, finish, hold } from './home.ts';
import {
  type Coordinator,
  type Fault,
  INPUTS,
  initialState,
  type Request,
  type Rules,
  type Scene,
  type State,
  Violation,
} from './state.ts';

type Event = readonly [name: string, effect: (state: State) => unknown, fault?: Fault];

export interface Finding {
  readonly fault: string;
  /** A shortest order of events that leads to the fault. */
  readonly trace: readonly string[];
}

function* eventsOfClients({ clients }: State, rules: Rules): Generator<Event> {
  for (const [at, { step, isWaiting, seen }] of clients.entries()) {
    const who = `client ${at}`;
    if (step === 'absent') yield [`${who} starts`, (state) => Object.assign(state.clients[at]!, { step: 'init' })];
    if (step === 'absent' || step === 'done') continue;
    if (step === 'join') yield [`${who} joins, and replaces any other member`, (state) => join(state, at)];
    if (step === 'read') yield [`${who} ${seen ? 'reads' : 'looks for claims'}`, (state) => read(state, at, rules)];
    const giveUp = (change: object) => (state: State) => Object.assign(stopWaiting(state, at), change);
    if (isWaiting) yield [`${who} gets a timeout from its node`, giveUp({}), 'retry'];
    if (isWaiting) yield [`${who} loses its connection`, giveUp({ token: null }), 'reconnect'];
    // An unanswered batch leaves its sequence number to the next one, as in KafkaJS.
    if (step === 'add' || step === 'produce' || step === 'offsets')
      yield [`${who} gives up its transaction`, giveUp({ step: step === 'add' ? 'read' : 'abort' }), 'abort'];
    yield [`${who} crashes`, (state) => restart(state, at), 'crash'];
  }
}

function* eventsOfNetwork({ net, group }: State, rules: Rules): Generator<Event> {
  for (const [index, request] of net.entries()) {
    const name = `${request.waiter === null ? 'late ' : ''}${request.kind} of epoch ${request.epoch}`;
    if (request.hop === 'home') {
      yield [`${name} reaches the home`, (state) => deliver(state, index, rules)];
      yield [`a node repeats ${name}`, (state) => state.net.push({ ...request, waiter: null }), 'repeat'];
      continue;
    }
    yield [`${name} reaches a node`, (state) => relay(state, index, state.group, rules)];
    if (request.kind !== 'offsets' || group.deposed === null) continue;
    const toDeposed = (state: State): void => {
      relay(state, index, state.group.deposed!, rules);
      state.group.deposed = null;
    };
    yield [`${name} reaches a deposed coordinator, which then steps down`, toDeposed];
  }
}

function* eventsOfCluster({ homes, group }: State, scene: Scene, rules: Rules): Generator<Event> {
  for (const [id, { phase, verdict }] of Object.entries(homes)) {
    if (phase === 'committing' && !verdict) yield [`hold for ${id}`, (state) => hold(state, state.homes[id]!, rules)];
    if (verdict) yield [`${id} finishes as ${verdict}`, (state) => finish(state, state.homes[id]!, scene)];
    if (phase === 'open') yield [`${id} times out`, (state) => close(state.homes[id]!, 'fenced'), 'timeout'];
  }
  const { memory, stored, stamp } = group;
  const change = (fields: Partial<State['group']>) => (state: State) => Object.assign(state.group, fields);
  if (memory.member !== null) yield ['the member leaves', change({ memory: { ...memory, member: null } }), 'expel'];
  else if (stored.member !== null)
    yield ['the removal is stored', change({ stored: { generation: 0, member: null }, stamp: stamp + 1 })];
  yield ['the coordinator changes its leader', change({ memory: stored, deposed: { memory, stamp } }), 'failover'];
}

function relay(state: State, index: number, coordinator: Coordinator, rules: Rules): void {
  const request = state.net[index]!;
  const { kind, id, waiter } = request;
  request.hop = 'home';
  // Without a proof, the node names the open transaction for an EndTxn whose connection seems younger.
  const isLookedUp = kind === 'offsets' ? rules.offsetsAreLookedUp : kind === 'commit' && !rules.provenCommit;
  if (isLookedUp) request.named ??= state.homes[id]!.opened;
  if (kind !== 'offsets') return;
  request.claimant = admit(coordinator, request, rules);
  if (request.claimant !== undefined) {
    const [partition, next] = INPUTS[request.input!]!;
    request.isSaved = state.group.position[partition] === next;
    state.group.isFlagged ||= rules.flagsFirst;
    return;
  }
  state.net.splice(index, 1);
  if (waiter !== null) receive(state, waiter, { error: 'abortable' });
}

/** A request that has to wait stays in the network. A commit stays too, and gets its verdict like a repeat. */
function deliver(state: State, index: number, rules: Rules): void {
  const request = state.net.splice(index, 1)[0]!;
  const result = applyAtHome(state, request, rules);
  if (request.waiter === null) return;
  if (typeof result === 'string') state.net.push(request);
  else receive(state, request.waiter, result);
}

/** Takes the steps whose moment does not matter, and forgets what can no longer matter. This only saves states. */
function simplified(state: State, rules: Rules): string {
  for (const at of state.clients.keys()) send(state, at);
  // If a node only passes a request on, a delay on the first hop has the same effect as a delay on the second.
  const nodesOnlyPass = rules.provenCommit && rules.abortEndsEpoch !== 'if a node has a request';
  for (const request of state.net) if (nodesOnlyPass && request.kind !== 'offsets') request.hop = 'home';
  // Epochs only grow, so these requests would change nothing, and nobody would hear their answers.
  const isDead = ({ waiter, epoch, id }: Request) =>
    waiter === null && epoch !== null && epoch < state.homes[id]!.epoch;
  const texts = state.net.filter((each) => !isDead(each)).map((each) => JSON.stringify(each));
  state.net = texts.sort().map((each) => JSON.parse(each));
  const live = JSON.stringify([texts, state.homes, state.clients, state.clients.map(tagOf)]).replaceAll('\\', '');
  const isLive = (tag: string): boolean => live.includes(`"${tag}"`);
  for (const list of ['asked', 'denied', 'passed'] as const) state[list] = state[list].filter(isLive).sort();
  state.output = state.output.map((tag) => (isLive(tag) ? tag : ''));
  return JSON.stringify(state);
}

/** @returns undefined if no order of events has a fault. */
export function search(scene: Scene, rules: Rules): Finding | undefined {
  const hashOf = (text: string): string => createHash('md5').update(text).digest('binary');
  const queue = [simplified(initialState(scene), rules)];
  const visited = new Set(queue.map(hashOf));
  const origins: (readonly [from: number, event: string] | undefined)[] = [undefined];
  const traceTo = (at: number): string[] => (origins[at] ? [...traceTo(origins[at][0]), origins[at][1]] : []);
  let isCompleted = false;
  for (const [at, key] of queue.entries()) {
    const before: State = JSON.parse(key);
    queue[at] = '';
    isCompleted ||= before.output.length >= before.inputs;
    let isStuck = before.clients.some(({ step }) => step !== 'done');
    const events = [
      eventsOfClients(before, rules),
      eventsOfNetwork(before, rules),
      eventsOfCluster(before, scene, rules),
    ];
    for (const [name, effect, fault] of events.flatMap((some) => [...some])) {
      if (fault !== undefined && (before.budget === 0 || !scene.faults.includes(fault))) continue;
      const state: State = JSON.parse(key);
      if (fault !== undefined) state.budget -= 1;
      try {
        effect(state);
      } catch (error) {
        if (!(error instanceof Violation)) throw error;
        return { fault: error.message, trace: [...traceTo(at), name] };
      }
      const next = simplified(state, rules);
      isStuck &&= next === key;
      const { size } = visited;
      if (visited.add(hashOf(next)).size === size) continue;
      queue.push(next);
      origins.push([at, name]);
    }
    if (isStuck) return { fault: 'a client is stuck', trace: traceTo(at) };
  }
  return isCompleted ? undefined : { fault: 'no run copies all inputs', trace: [] };
}
