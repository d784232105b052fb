/**
 * The bytes of every Raft message between nodes, as release 0.3.0 writes them. A changed file is a new format, not an
 * update: nodes of different versions share a cluster.
 */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import {
  decodePeerMessage,
  encodePeerMessage,
  type MessageExtras,
} from '../../src/partition/replication/peer-codec.ts';
import { decodeTransfer, encodeTransfer, type TransferMessage } from '../../src/partition/snapshots/snapshot-codec.ts';
import type { Message } from '../../src/raft/index.ts';
import { encodeEntry, entryBytes } from '../../storage/index.ts';
import { bytesOfHex, concat, hexOfBytes, readGolden } from '../protocol/support/golden.ts';

const envelope = { from: 'n1', to: 'n2', term: 2 ** 33 + 7 };
const last = { term: 6, index: 2 ** 40 + 1 };
const commit = 2 ** 40;
const chain = { high: 0x0102_0304, low: 0xf5f6_f7f8 };
const membership = { voters: ['n1', 'n2', 'n4'], votersOutgoing: ['n1', 'n2', 'n3'], learners: ['n5'] };
const point = { ...last, nextOffset: 500, appendTimeMs: 1_700_000_000_000, chain };
const state = Uint8Array.of(1, 2, 3, 0xff);

const position = { groupId: 9, term: 6, baseOffset: 500, appendTimeMs: point.appendTimeMs };
const producer = { id: 'a1'.repeat(16), epoch: 3, sequence: 40 };
const records = bytesOfHex(readGolden('record-batch-v2.hex'));
const batch = encodeEntry(
  { ...position, kind: 'batch', index: last.index + 1, recordCount: 3, producer, payload: records },
  chain,
);
const control = encodeEntry(
  {
    ...position,
    kind: 'control',
    index: last.index + 2,
    baseOffset: 503,
    recordCount: 0,
    producer: undefined,
    payload: state,
  },
  batch.header.chain,
);
const entries = [batch, control];
const metas = entries.map((entry) => ({ term: 6, index: entry.header.index, bytes: entryBytes(entry) }));
const append = { kind: 'append', ...envelope, previous: last, commit } as const;
const appendReply = { kind: 'append-reply', ...envelope, index: 11, hint: last, lastIndex: 12 } as const;

const MESSAGES: Readonly<Record<string, readonly [Message, MessageExtras?]>> = {
  'pre-vote': [{ kind: 'pre-vote', ...envelope, last }],
  'pre-vote-granted': [{ kind: 'pre-vote-reply', ...envelope, granted: true }],
  'pre-vote-refused': [{ kind: 'pre-vote-reply', ...envelope, granted: false }],
  vote: [{ kind: 'vote', ...envelope, last, isTransfer: false }],
  'vote-in-transfer': [{ kind: 'vote', ...envelope, last, isTransfer: true }],
  'vote-granted': [{ kind: 'vote-reply', ...envelope, granted: true }],
  'vote-refused': [{ kind: 'vote-reply', ...envelope, granted: false }],
  heartbeat: [{ kind: 'heartbeat', ...envelope, commit, round: 5 }],
  'heartbeat-may-quiesce': [{ kind: 'heartbeat', ...envelope, commit, round: 5, mayQuiesce: true }],
  'heartbeat-notice': [{ kind: 'heartbeat', ...envelope, commit, round: 5, isNotice: true }],
  'heartbeat-reply': [{ kind: 'heartbeat-reply', ...envelope, round: 5 }],
  'heartbeat-reply-quiescent': [{ kind: 'heartbeat-reply', ...envelope, round: 5, promiseMs: 900, isQuiescent: true }],
  'heartbeat-reply-rejoining': [{ kind: 'heartbeat-reply', ...envelope, round: 5, isRejoining: true }],
  'append-probe': [{ ...append, entries: [] }],
  'append-check': [{ ...append, entries: [] }, { previousChain: chain }],
  'append-entries': [
    { ...append, entries: metas },
    { previousChain: chain, entries },
  ],
  'append-accepted': [{ ...appendReply, accepted: true }],
  'append-rejected-rejoining': [{ ...appendReply, accepted: false, isRejoining: true }],
  snapshot: [{ kind: 'snapshot', ...envelope, snapshot: last, membership, commit }, { snapshot: { ...point, state } }],
  'snapshot-reply': [{ kind: 'snapshot-reply', ...envelope, index: 11 }],
  'snapshot-reply-rejoining': [{ kind: 'snapshot-reply', ...envelope, index: 11, isRejoining: true }],
  'timeout-now': [{ kind: 'timeout-now', ...envelope }],
};

const transfer = { term: envelope.term, key: { ...last, stateBytes: 5_000_000, stateCrc: 0xa1b2_c3d4 } };
const TRANSFERS: Readonly<Record<string, TransferMessage>> = {
  'snapshot-offer': { kind: 'offer', ...transfer, message: { commit, membership }, point },
  'snapshot-wanted': { kind: 'wanted', ...transfer, position: 1_048_576 },
  'snapshot-chunk': { kind: 'chunk', ...transfer, position: 1_048_576, bytes: state },
};

/** One line per message: its name and its bytes. */
const GOLDEN = readFileSync(new URL('../golden/raft/messages.v1.txt', import.meta.url), 'utf8')
  .trimEnd()
  .split('\n');

function stored(name: string): Uint8Array {
  return bytesOfHex(GOLDEN.find((line) => line.startsWith(`${name} `))!.slice(name.length));
}

test('messages have the bytes of release 0.3.0', () => {
  const lines = [
    ...Object.entries(MESSAGES).map(([name, parts]) => [name, encodePeerMessage(...parts)] as const),
    ...Object.entries(TRANSFERS).map(([name, message]) => [name, encodeTransfer(message)] as const),
  ].map(([name, chunks]) => `${name} ${hexOfBytes(concat(chunks))}`);
  expect(lines).toEqual(GOLDEN);
});

test('stored messages are decoded', () => {
  for (const [name, [message, extras]] of Object.entries(MESSAGES)) {
    const decoded = decodePeerMessage(stored(name), envelope.from, envelope.to);
    expect(decoded.message, name).toEqual(message);
    expect([decoded.previousChain, decoded.snapshot], name).toEqual([extras?.previousChain, extras?.snapshot]);
    expect(decoded.entries.map(({ header, payload }) => [header, hexOfBytes(payload)])).toEqual(
      (extras?.entries ?? []).map(({ header, payload }) => [header, hexOfBytes(payload)]),
    );
  }
  for (const [name, message] of Object.entries(TRANSFERS)) expect(decodeTransfer(stored(name)), name).toEqual(message);
});
