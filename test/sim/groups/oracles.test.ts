/** The oracles find each kind of broken promise in a history that has only that one. */
import { describe, expect, test } from 'vitest';
import { encodeCommand } from '../../../src/features/groups/machine/index.ts';
import type { CoordinatorCommand } from '../../../src/features/groups/machine/types.ts';
import { join, Log, release, save, TOPIC } from '../../features/groups/machine/support/log.ts';
import type { GroupView } from '../invariants/view.ts';
import { rowsOf } from '../world/observer.ts';
import { GroupOracle } from './group-oracle.ts';
import { LockOracle } from './lock-oracle.ts';

/** Consumers `a` and `b`, started in this order. `a` has the partition and has handled record 0. */
class Scene {
  readonly oracle: GroupOracle = new GroupOracle('g');
  readonly #log = new Log();

  constructor() {
    for (const [at, consumer] of ['a', 'b'].entries()) {
      this.oracle.started(consumer, false, { nowMs: 100 * at, skippedMs: 0, hasClockJumped: false });
      this.apply(join(consumer));
    }
    this.give('a');
    this.oracle.handled('a', 0, 0);
  }

  apply(command: CoordinatorCommand): void {
    const { machine } = this.#log;
    const before = rowsOf(machine);
    this.#log.apply(command);
    const step = { index: this.#log.index, at: 0, command: encodeCommand(command), machine, before };
    this.oracle.invariant.coordinated!({ id: 1 } as GroupView, step);
  }

  /** The consumer gets the partition, or is to get it. */
  give(consumer: string): void {
    const rows = [{ topicId: TOPIC, partition: 0, consumer }];
    this.apply({ kind: 'assign', group: 'g', epoch: this.#log.group().epoch, rows });
    if (this.#log.row(0)?.owner === consumer) this.oracle.gained(consumer, 0);
  }

  save(next: number): void {
    this.apply(save('a', { next, grant: this.#grant }));
  }

  /** `a` gives the partition up, and `b` gets it. */
  move(): void {
    this.give('b');
    this.apply(release('a', 0, this.#grant));
    this.oracle.gained('b', 0);
  }

  get #grant(): number {
    return this.#log.row(0)!.grant;
  }
}

describe('the oracle of a consumer group', () => {
  test('accepts an owner that saves, releases, and is followed by the next one', () => {
    const scene = new Scene();
    scene.save(1);
    scene.move();
    scene.oracle.handled('b', 0, 1);
    expect([scene.oracle.endOf(0), scene.oracle.counts]).toEqual([2, { handled: 2, again: 0 }]);
  });

  test('accepts a redelivery after the consumer was lost', () => {
    const scene = new Scene();
    scene.oracle.lost('a', 0);
    scene.move();
    scene.oracle.handled('b', 0, 0);
    expect(scene.oracle.counts).toEqual({ handled: 2, again: 1 });
  });

  test('accepts a consumer that keeps its partition after its session, and resumes at its position', () => {
    const { oracle } = new Scene();
    oracle.lost('a', 0);
    oracle.gained('a', 0);
    oracle.handled('a', 0, 1);
    expect(oracle.counts).toEqual({ handled: 2, again: 0 });
  });

  test.each<[string, (scene: Scene) => void, string]>([
    [
      'a record that is skipped after a lost session',
      ({ oracle }) => {
        oracle.lost('a', 0);
        oracle.gained('a', 0);
        oracle.handled('a', 0, 2);
      },
      'a handles offset 2 of partition 0, due is 0 or 1',
    ],
    ['a skipped record', (scene) => scene.save(2), 'position 2 of partition 0 skips 1'],
    ['a gap', ({ oracle }) => oracle.handled('a', 0, 2), 'a handles offset 2 of partition 0, due is 1'],
    ['a record twice', ({ oracle }) => oracle.handled('a', 0, 0), 'a handles offset 0 of partition 0, due is 1'],
    ['a release without a save', (scene) => scene.move(), 'a gives partition 0 up at 1, and has saved 0'],
    ['an end without a save', ({ oracle }) => oracle.drained('a'), 'a gives partition 0 up at 1, and has saved 0'],
    [
      'a start behind the saved position',
      (scene) => {
        scene.save(1);
        scene.move();
        scene.oracle.handled('b', 0, 0);
      },
      'b handles offset 0 of partition 0, due is 1',
    ],
    [
      'work after the release',
      (scene) => {
        scene.save(1);
        scene.move();
        scene.oracle.handled('a', 0, 1);
      },
      'a handles offset 1 of partition 0, which it has released',
    ],
    ['an earlier heir', ({ oracle }) => oracle.replaced('b', 'a'), 'b is replaced by a, which was started before it'],
  ])('finds %s', (_, spoil, message) => {
    const scene = new Scene();
    expect(() => spoil(scene)).toThrow(message);
  });
});

describe('the oracle of a lock', () => {
  test.each<[string, (oracle: LockOracle) => void, string]>([
    ['a token that goes back', (oracle) => oracle.acquired('b', 3), 'b gets the lock with token 3, after 5'],
    ['a token with two owners', (oracle) => oracle.acquired('b', 5), 'b gets the lock with token 5, as a did'],
    [
      'two owners at work',
      (oracle) => {
        oracle.acquired('b', 6);
        oracle.used('a', 5);
      },
      'a works under token 5, and b has the lock with token 6',
    ],
  ])('finds %s', (_, spoil, message) => {
    const oracle = new LockOracle();
    oracle.acquired('a', 5);
    oracle.used('a', 5);
    expect(() => spoil(oracle)).toThrow(message);
  });
});
