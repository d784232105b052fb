/** The applications of the model, and the faults that they meet. */
import type { ClientKind, Fault, Scene } from './state.ts';

type Protocol = ClientKind['protocol'];

const NETWORK: readonly Fault[] = ['retry', 'reconnect', 'repeat', 'abort', 'timeout', 'crash'];
export const GROUP: readonly Fault[] = ['expel', 'failover'];

function client(protocol: Protocol, id: string, joins = false, sendsMember = joins): ClientKind {
  return { id, protocol, joins, sendsMember, idles: false };
}

export function alone(protocol: Protocol, budget: number, faults: readonly Fault[] = NETWORK): Scene {
  return { clients: [client(protocol, 'a')], budget, faults };
}

export function idling(budget: number): Scene {
  return { clients: [{ ...client('old', 'a'), idles: true }], budget, faults: ['reconnect', 'abort'] };
}

export function sameId(protocol: Protocol, budget: number, joins = false): Scene {
  const kind = client(protocol, 'a', joins, false);
  return { clients: [kind, kind], budget, faults: ['reconnect', 'abort'] };
}

export function members(first: Protocol, budget: number, faults?: readonly Fault[]): Scene {
  const clients = [client(first, 'a', true), client('new', 'b', true)];
  return { clients, budget, faults: faults ?? [...GROUP, 'reconnect', 'abort'] };
}

export function outsider(protocol: Protocol, budget: number): Scene {
  return { clients: [client(protocol, 'a'), client(protocol, 'b', true)], budget, faults: GROUP, isUnfenced: true };
}

/** The scenes in which the rules must hold, with the fewest useful faults, or with more. */
export function scenesWith(more: 0 | 1): readonly (readonly [string, Scene])[] {
  return [
    ['KIP-890', alone('new', 1 + more)],
    ['an older client', alone('old', 1 + more)],
    ['an older client with empty transactions', idling(1 + more)],
    ['a client that cannot raise its epoch', alone('plain', 1 + more)],
    ['a zombie with the same id, KIP-890', sameId('new', more)],
    ['a zombie with the same id, an older client', sameId('old', more)],
    ['a zombie with the same id and no member', sameId('plain', more, true)],
    ['two members, KIP-890', members('new', more)],
    ['two members, an older zombie', members('old', more)],
    ['a producer outside the group', outsider('new', 2 * more)],
  ];
}
