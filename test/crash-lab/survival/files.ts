/** Bytes, files and whole directories that change, vanish or return to an older state. */
import { type Cell, held, type SurvivalRow } from './cell.ts';

const BAD_FILES = 'test/broker/bad-files.test.ts';
const BOOTSTRAP = 'test/cluster/bootstrap.test.ts';
const DAMAGE = 'test/broker/damage.test.ts';
const LOST_ACKS = 'test/broker/lost-acks.test.ts';
const LOST_ENTRY = 'test/broker/lost-entry.test.ts';
const LOST_LOG = 'test/broker/lost-log.test.ts';
const MEMBERS = 'test/broker/nodes.test.ts';

const DETECTED_BY_LEADER =
  'a follower restored from a stale disk is detected by the leader, reported on both, and rejoins';

const differentPlaces = held(DAMAGE, 'at different positions on %s is repaired');
const waits = held(LOST_LOG, 'lost by $lostBy makes the group wait, and the remaining files stay untouched');
const lossy: Cell = { kept: 'acknowledged records may be lost', tests: { none: 'nothing is promised' } };

/** A disk that lost flushes it had confirmed. One such disk is outvoted; for more of them nothing is promised. */
function olderCopy(titles: readonly string[], lab: string, sim: string): SurvivalRow['cells'] {
  return {
    'one of three': {
      kept: 'kept; the leader detects it',
      tests: held(LOST_ACKS, ...titles),
      lab: [lab],
      sim: [sim],
    },
    'a majority': lossy,
    all: lossy,
  };
}

export const FILES: readonly SurvivalRow[] = [
  {
    fault: 'bits, blocks or whole sealed segments damaged, missing or swapped, at different entries',
    cells: {
      'one of three': {
        kept: 'kept; repaired from the others',
        tests: [
          ...held(
            'test/storage/damage.test.ts',
            'anywhere is refused, harmless or repairable, and never yields wrong data',
            'at any length loses only a torn tail, or is reported',
          ),
          ...held(
            BAD_FILES,
            '$what',
            'on one node is reported and restored, while its replica keeps voting',
            'two swapped segment files count as damage to all their entries, and are repaired',
          ),
          ...held(
            'test/processes/damage.test.ts',
            '$name is repaired from the others, and every record is served again',
          ),
        ],
        lab: [
          ...['flipped bit', 'zeroed block', 'misdirected write', 'cut file', 'deleted file'].map(
            (harm) => `corruption: ${harm}, sealed segments of one node`,
          ),
          'corruption: two sealed segments swapped',
          'corruption: sealed segment with the bytes of another',
          'corruption: flipped bit, last segment of one node',
          'corruption: garbage behind the last segment',
        ],
        sim: [
          ...['bit-flip', 'active-damage', 'vote-damage', 'lost-write', 'misdirected-write', 'damage-while-down'],
          'damaged-cut-off',
        ],
      },
      'a majority': { kept: 'kept; repaired from each other', tests: differentPlaces },
      all: {
        kept: 'kept; repaired from each other',
        tests: [
          ...differentPlaces,
          ...held(DAMAGE, 'at different positions on every replica is repaired, although none can lead at first'),
          ...held(BAD_FILES, 'is restored if each node has lost a different one'),
        ],
        lab: ['flipped bit', 'zeroed block'].map(
          (harm) => `corruption: ${harm}, different sealed segments of all nodes`,
        ),
      },
    },
  },
  {
    fault: 'end of a log or the journal damaged, zeroed or cut off',
    cells: {
      'one of three': {
        kept: 'kept; without a leader, the partition waits for both other nodes',
        tests: held('test/broker/log-end.test.ts', 'after %s, the partition waits and loses nothing'),
        lab: [
          'corruption: end of a log, while the third node lags',
          'corruption: journal, while the third node lags',
          'corruption: journal of one node',
        ],
        sim: ['end-damage'],
      },
      'a majority': lossy,
      all: lossy,
    },
  },
  {
    fault: 'the same entry damaged',
    cells: {
      'one of three': {
        kept: 'kept; repaired from the others',
        tests: [
          ...held(DAMAGE, 'of %s on one replica is repaired from a peer on read, byte for byte'),
          ...held(
            'test/broker/scrub.test.ts',
            'finds a flipped bit that no client reads, reports topic, file, byte and index, and repairs it',
          ),
        ],
      },
      'a majority': {
        kept: 'kept; repaired once the node with a good copy is up; appends continue',
        tests: held(LOST_ENTRY, 'that is up is not declared lost while another replica is down, which is reported'),
      },
      all: {
        kept: 'the partition stops and is reported; nothing is truncated; restoring one good copy repairs it',
        tests: held(
          LOST_ENTRY,
          'in a sealed segment stops the partition on read, and one intact file repairs all replicas',
          'in the tail stops the partition at startup, without truncation, until one copy is restored',
        ),
      },
    },
  },
  {
    fault: 'log of a partition missing or unusable',
    cells: {
      'one of three': {
        kept: 'kept; the replica rejoins, and has no vote until then',
        tests: held(
          LOST_LOG,
          'is copied from the others when $what, and rejoins',
          'does not vote, so an election needs a majority without it',
          'does not count toward a quorum: with one other node up, no append is acknowledged',
        ),
        sim: ['damage-while-down'],
      },
      'a majority': { kept: 'the partition waits, untruncated; others continue', tests: waits },
      all: { kept: 'the partition waits, untruncated; others continue', tests: waits },
    },
  },
  {
    fault: 'whole disk wiped',
    cells: {
      'one of three': {
        kept: 'kept; needs `logdrive cluster replace`',
        tests: [
          ...held(
            'test/processes/replacement.test.ts',
            'is replaced by an empty one under load, and no acknowledged record is lost',
          ),
          ...held(
            MEMBERS,
            'is refused under its old id, bootstraps no cluster, and is replaced by a new node',
            'survives a crash of any node at any step',
          ),
        ],
      },
      'a majority': {
        kept: 'the cluster ends; the wiped nodes form no new one, and the log says what to do',
        tests: [
          ...held(BOOTSTRAP, 'form no new cluster: $survivor is left, started $order'),
          ...held(MEMBERS, 'and a majority of such nodes, started before the survivor, form no new cluster'),
        ],
      },
      all: {
        kept: 'everything is lost; the nodes form a new cluster with another id',
        tests: held(BOOTSTRAP, 'three nodes whose disks were emptied form a new cluster with another id'),
      },
    },
  },
  {
    fault: 'disk restored to an older state',
    cells: olderCopy(
      [DETECTED_BY_LEADER, 'until it has rejoined, its acknowledgements do not count, and it does not vote'],
      'old copy of a follower put back',
      'rollback',
    ),
  },
  {
    fault: 'disk that confirms flushes and loses them in a power cut',
    // After the power cut such a disk is an older copy of itself.
    cells: olderCopy([DETECTED_BY_LEADER], 'lying disk of a follower, then a power cut', 'lying-flush'),
  },
];
