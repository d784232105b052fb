/** The model's clients. They do only what Kafka's real clients do. */
import { isValid } from './home.ts';
import { type Answer, type Client, INPUTS, must, newClient, type Request, type Rules, type State } from './state.ts';

const ATTEMPTS_MAX = 12;

export function tagOf({ attempt }: Client, at: number): string {
  return `${at}.${attempt}`;
}

/** Sends the request of the client's step, if that step has one. */
export function send(state: State, at: number): void {
  const client = state.clients[at]!;
  const { step, id, epoch, sequence, input, member, generation, token } = client;
  if (client.isWaiting || step === 'absent' || step === 'done' || step === 'join' || step === 'read') return;
  const kind = step === 'bump' ? 'init' : step;
  const tag = tagOf(client, at);
  const fields: Partial<Record<typeof kind, Partial<Request>>> = {
    produce: { sequence, input, tag },
    offsets: { input, tag, member: client.sendsMember ? member : null, generation },
    // No later request uses an abandoned connection, so its token is the one at the time of sending.
    commit: { named: token },
  };
  if (kind === 'commit' && !state.asked.includes(tag)) state.asked.push(tag);
  state.net.push({ hop: 'node', kind, id, epoch: step === 'init' ? null : epoch, ...fields[kind], waiter: at });
  client.isWaiting = true;
}

export function stopWaiting(state: State, at: number): Client {
  for (const request of state.net) if (request.waiter === at) request.waiter = null;
  return Object.assign(state.clients[at]!, { isWaiting: false });
}

export function restart(state: State, at: number): void {
  const client = stopWaiting(state, at);
  state.clients[at] = { ...newClient(client, 'init'), attempt: client.attempt };
}

function begin(state: State, client: Client, input: number, isIdle = false): void {
  Object.assign(client, { input, isIdle, attempt: client.attempt + 1, seen: null });
  client.step = client.protocol === 'new' ? 'produce' : 'add';
  if (input === state.inputs) client.step = 'done';
  must(client.attempt <= ATTEMPTS_MAX, 'a client makes no progress');
}

export function receive(state: State, at: number, { error, epoch, opened }: Answer): void {
  const client = state.clients[at]!;
  const { step, protocol } = client;
  const tag = tagOf(client, at);
  client.isWaiting = false;
  if (error === 'abortable' || (error === undefined && step === 'abort')) {
    must(!state.output.includes(tag), 'a committed transaction was reported as aborted');
    if (!state.denied.includes(tag)) state.denied.push(tag);
  }
  if (error !== undefined) {
    // A producer whose id was taken over stays away. Any other is created again.
    const isReplaced = state.clients.slice(at + 1).some((other) => other.id === client.id && other.step !== 'absent');
    if (error === 'abortable' && protocol !== 'plain') client.step = step === 'add' ? 'bump' : 'abort';
    else if (isReplaced) client.step = 'done';
    else restart(state, at);
    return;
  }
  if (step === 'init' || step === 'bump') Object.assign(client, { epoch, sequence: 0, token: null });
  if ((step === 'commit' || step === 'abort') && protocol === 'new')
    Object.assign(client, { epoch: client.epoch! + 1, sequence: 0 });
  if (step === 'add') client.token = opened!;
  if (step === 'produce') client.sequence += 1;
  const next: Partial<Record<Client['step'], Client['step']>> = {
    add: client.isIdle ? 'commit' : 'produce',
    produce: 'offsets',
    offsets: 'commit',
  };
  client.step = next[step] ?? (step === 'init' && client.joins ? 'join' : 'read');
  if (step !== 'commit') return;
  must(client.isIdle || state.output.includes(tag), 'an acknowledged commit was lost');
  if (client.isIdle) begin(state, client, client.input);
  else begin(state, client, client.input + 1, client.idles);
}

/** The client replaces any other member. */
export function join({ group, clients }: State, at: number): void {
  group.joins += 1;
  const next = { generation: group.memory.generation + 1, member: group.joins };
  Object.assign(group, { memory: next, stored: next, stamp: group.stamp + 1 });
  Object.assign(clients[at]!, next, { step: 'read' });
}

/** A stable read of a flagged group asks the homes first, and then the coordinator. */
export function read(state: State, at: number, rules: Rules): void {
  const { group } = state;
  const client = state.clients[at]!;
  const { seen } = client;
  client.seen = null;
  if (seen === null) {
    const claims = Object.values(state.homes).flatMap(({ claim }) => (claim?.rows.some(Boolean) ? [claim] : []));
    client.seen = { claims, wereAsked: rules.stableWaits && group.isFlagged && claims.length > 0 };
    return;
  }
  const mustWait = seen.wereAsked && seen.claims.some(({ claimant }) => isValid(group, claimant, rules));
  if (mustWait || (rules.readWaitsForHold && group.holds > 0)) return;
  for (const { tag } of seen.claims) if (!state.passed.includes(tag!)) state.passed.push(tag!);
  const input = INPUTS.findIndex(([partition, next]) => group.position[partition]! < next);
  // A member that was expelled hears of it from its next heartbeat.
  if (client.joins && group.memory.member !== client.member)
    client.step = group.memory.member === null ? 'join' : 'done';
  else begin(state, client, input < 0 ? state.inputs : input);
}
