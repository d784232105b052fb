/** Processes that end or pause, and nodes that cannot reach each other. */
import { held, type SurvivalRow } from './cell.ts';

const FAULTS = 'test/processes/faults.test.ts';
const MORE_FAULTS = 'test/processes/faults.long.test.ts';
const STRUCK_NODES = 'test/broker/struck-nodes.test.ts';

const killed = held(
  STRUCK_NODES,
  '%i of three nodes killed: nothing acknowledged is lost, only a majority acknowledges',
);
const paused = held(
  STRUCK_NODES,
  '%i of three nodes paused: nothing acknowledged is lost, only a majority acknowledges',
);
const withoutPower = [
  ...held(STRUCK_NODES, '%i of three nodes lose power: nothing acknowledged is lost, only a majority acknowledges'),
  // This test has one log. It keeps what it promised after a stop at any disk call, so any number of nodes may stop.
  ...held('test/storage/crash.test.ts', 'at every disk call, and again during that recovery, break no promise'),
];
const cutOff = held(
  STRUCK_NODES,
  '%i of three nodes cut off: nothing acknowledged is lost, only a majority acknowledges',
);
const onBreakingLinks = held(
  STRUCK_NODES,
  '%i of three nodes on links that break and come back: nothing is lost, appends go on',
);

export const PROCESSES: readonly SurvivalRow[] = [
  {
    fault:
      'process killed: at random, or while it rolls a segment, writes a snapshot, compacts, recovers or transfers leadership',
    cells: {
      'one of three': {
        kept: 'kept; another leads',
        tests: [
          ...held(FAULTS, 'a killed leader is replaced; no acknowledged record is lost, duplicated or reordered'),
          ...held(MORE_FAULTS, 'a killed follower does not interrupt appends, and catches up'),
          ...killed,
        ],
        lab: [
          'SIGKILL of the leader',
          'SIGKILL of a follower',
          'SIGKILL again and again while a node recovers',
          'SIGKILL while a log is compacted',
          'SIGKILL of a node while it rolls a segment',
          'SIGKILL of a node while it packs a segment',
          'SIGKILL of a node while it writes a snapshot',
          'SIGKILL of a node during a checkpoint of the journal',
          'SIGKILL while leadership is transferred',
        ],
        sim: ['kill', 'crash-at-call', 'crash-loop'],
      },
      'a majority': {
        kept: 'kept; no appends without a majority',
        tests: [
          ...held(
            FAULTS,
            'without a majority no append is acknowledged and the node reports it; with one, appends continue',
          ),
          ...killed,
        ],
      },
      all: {
        kept: 'kept',
        tests: [
          ...held(FAULTS, 'after a kill of all three nodes, every acknowledged record is there and appends continue'),
          ...killed,
        ],
        lab: ['SIGKILL of all nodes at once'],
        sim: ['blackout'],
      },
    },
  },
  {
    fault: 'process paused',
    cells: {
      'one of three': {
        kept: 'kept; another leads',
        tests: [
          ...held(MORE_FAULTS, 'a leader that is paused for two seconds is replaced, and steps down afterwards'),
          ...held('test/processes/paused-leader.test.ts', 'answers no linearizable read with old data'),
          ...paused,
        ],
        lab: ['SIGSTOP of the leader', 'SIGSTOP of a follower'],
        sim: ['pause', 'stall'],
      },
      'a majority': { kept: 'kept; no appends without a majority', tests: paused },
      all: { kept: 'kept; no appends without a majority', tests: paused },
    },
  },
  {
    fault: 'power cut (ext4, xfs)',
    cells: {
      'one of three': {
        kept: 'kept; another leads',
        tests: withoutPower,
        lab: ['power cut of one node', 'power cut, and another while the node recovers'],
        sim: ['power', 'crash-at-call', 'crash-at-change', 'kill-then-power'],
      },
      'a majority': {
        kept: 'kept; no appends without a majority; after a torn write, a partition may wait for all three',
        tests: withoutPower,
        lab: ['power cut of a majority'],
      },
      all: {
        kept: 'kept; after a torn write, a partition waits for all three',
        tests: [
          ...withoutPower,
          ...held('test/broker/log-end.test.ts', 'three replicas with torn ends elect a leader'),
        ],
        lab: ['power cut of all nodes at once'],
        sim: ['blackout', 'torn-blackout'],
      },
    },
  },
  {
    fault: 'node cut off: in one or both directions, or from one other node',
    cells: {
      'one of three': {
        kept: 'kept; another leads',
        tests: [
          ...held('test/raft/partial-mesh.test.ts', 'has a stable leader that commits, whichever node led before: %s'),
          ...cutOff,
        ],
        lab: [
          ...['partition', 'packet filter'].flatMap((by) => [
            `${by}: leader cut off`,
            `${by}: leader that is not heard`,
            `${by}: leader that does not hear`,
            `${by}: follower cut off`,
            `${by}: one link cut`,
          ]),
          "partition: link to the catalog's leader cut",
          'namespace: cable of the leader pulled',
          'namespace: cable of a follower pulled',
          'namespace: leader that nobody hears',
          'namespace: leader that hears nobody',
          'namespace: one way cut between leader and follower',
        ],
        sim: [
          'cut',
          'one-way',
          'isolate',
          'leader-cut-off',
          'writing-leader-cut-off',
          'bridge',
          'partial-mesh',
          'flap',
        ],
      },
      'a majority': { kept: 'kept; no appends without a majority', tests: cutOff },
      all: { kept: 'kept; no appends without a majority', tests: cutOff },
    },
  },
  {
    fault: 'links that are slow, lose packets, or break and return',
    cells: {
      'one of three': {
        kept: 'kept',
        tests: onBreakingLinks,
        lab: ['namespace: flapping cable of a node'],
        sim: ['delayed-link', 'reset'],
      },
      'a majority': { kept: 'kept', tests: onBreakingLinks },
      all: {
        kept: 'kept',
        tests: onBreakingLinks,
        lab: [
          'partition: slow links',
          'partition: connections broken in the middle of frames',
          'packet filter: a fifth of all packets lost',
        ],
        sim: ['delay', 'loss'],
      },
    },
  },
];
