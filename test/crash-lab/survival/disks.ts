/** Disks that accept no writes, fail them, or are slow. */
import { held, type SurvivalRow } from './cell.ts';

const FULL_DISK = 'test/broker/full-disk.test.ts';
const SLOW_DISK = 'test/broker/slow-disk.test.ts';
const FAILING_DISK = 'test/processes/failing-disk.test.ts';

const outOfRoom = held(
  FULL_DISK,
  'on %s: appends are refused, reads continue, and appends work again when there is space',
);
const readOnly = held(
  FULL_DISK,
  'on %s: appends are refused, reads continue, and the nodes recover without an operator',
);
const failingFlushes = held(
  'test/broker/struck-nodes.test.ts',
  '%i of three nodes whose flushes fail: they end, nothing acknowledged is lost',
);
const hanging = held(SLOW_DISK, 'on %s: nothing is acknowledged');

export const DISKS: readonly SurvivalRow[] = [
  {
    fault: 'full disk',
    cells: {
      'one of three': {
        kept: 'kept; another leads',
        tests: held(
          FULL_DISK,
          'on the leader moves its leaderships to nodes with space, and appends continue there',
          'on a follower does not stop the group, and it catches up afterwards',
          'in %s on the leader: appends continue, nothing is lost, and the node recovers',
        ),
        lab: ['full disk under the leader'],
        sim: ['full-disk'],
      },
      'a majority': {
        kept: 'kept; appends fail (NO_LEADER, STORAGE_FULL or TIMEOUT), reads continue',
        tests: [
          ...held(FULL_DISK, 'on a majority acknowledges nothing, serves reads, and recovers without an operator'),
          ...outOfRoom,
        ],
      },
      all: {
        kept: 'kept; appends fail (STORAGE_FULL), reads continue',
        tests: [
          ...held(FULL_DISK, 'on every node refuses only appends, and recovers without an operator'),
          ...outOfRoom,
          ...held(
            'test/processes/startup.test.ts',
            'a node with a full disk refuses appends, serves reads, and continues when there is space (needs root)',
          ),
        ],
        lab: ['full disk under every node'],
      },
    },
  },
  {
    fault: 'file system read-only for a while',
    cells: {
      'one of three': {
        kept: 'kept; another leads',
        tests: [
          ...held(
            FULL_DISK,
            'on the leader: leaderships move, its reads continue, and it recovers without an operator',
          ),
          ...held(
            FAILING_DISK,
            'ends no node: others lead, reads continue, and the node recovers when it can write again',
          ),
        ],
      },
      'a majority': { kept: 'kept; appends fail (STORAGE_FULL or NO_LEADER), reads continue', tests: readOnly },
      all: { kept: 'kept; appends fail (STORAGE_FULL or NO_LEADER), reads continue', tests: readOnly },
    },
  },
  {
    fault: 'flush that fails',
    cells: {
      'one of three': {
        kept: 'kept; the process exits; another leads',
        tests: [
          ...held(FAILING_DISK, 'ends the node with exit code 1 and a last log line with file and reason'),
          ...failingFlushes,
        ],
        lab: ['EIO on a flush of the leader', 'EIO on a flush of the follower'],
        sim: ['write-EIO'],
      },
      'a majority': { kept: 'kept; the processes exit; no appends without a majority', tests: failingFlushes },
      all: { kept: 'kept; the processes exit; no appends without a majority', tests: failingFlushes },
    },
  },
  {
    fault: 'flush that hangs or is slow',
    cells: {
      'one of three': {
        kept: 'kept; another leads',
        tests: [
          ...held(
            SLOW_DISK,
            'flushes of %i ms on the leader move it to a fast node within 10 s',
            'a slow follower has no visible effect',
            'takes leadership from its node within two election timeouts, and is reported',
          ),
          ...held('test/processes/inline-flush.test.ts', 'pauses its node once: the others go on, and nothing is lost'),
        ],
        lab: ['hanging inline flush of the leader', 'hanging inline flush of the follower'],
        sim: ['slow-disk', 'hanging-disk', 'writing-leader-cut-off'],
      },
      'a majority': {
        kept: 'kept; appends are slow, and none is acknowledged early',
        tests: [
          ...held(SLOW_DISK, 'on two of three nodes delays votes beyond an election timeout, but appends continue'),
          ...hanging,
        ],
      },
      all: {
        kept: 'kept; appends are slow, and none is acknowledged early',
        tests: [
          ...held(SLOW_DISK, 'on every node causes no early acknowledgment and no needless leader change'),
          ...hanging,
        ],
      },
    },
  },
];
