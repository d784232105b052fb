/** What a classic group stores, and what the next coordinator makes of each prefix of that. */
import { expect, test } from 'vitest';
import { ClassicGroup } from '../../../src/features/groups/kafka-classic/classic-group.ts';
import type { Joined, MemberClaim } from '../../../src/features/groups/kafka-requests.ts';
import { Coordinator, type CoordinatorCommand, encodeCommand } from '../../../src/features/groups/machine/index.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { type LogLine, SimTime, simEnv } from '../../broker/support/sim-env.ts';
import { CALLER, claimOf, joinOf, OUTSIDE } from './support/classic.ts';

class Scene {
  readonly time = new SimTime();
  readonly lines: LogLine[] = [];
  readonly #env = simEnv(this.time, 1, this.lines, { isOver: false, skewMs: 0 });
  readonly #machine = new Coordinator();
  #index = 0;
  /** The number of commands that the log accepts before it fails. */
  commandsLeft = Number.POSITIVE_INFINITY;
  group = this.recover();

  /** The group as a new coordinator finds it in the log. */
  recover(): ClassicGroup {
    const store = async (commands: readonly CoordinatorCommand[]): Promise<void> => {
      for (const command of commands) {
        if (this.commandsLeft-- <= 0) throw new LogError('NOT_LEADER');
        this.#machine.apply(encodeCommand(command), { index: ++this.#index, appendTimeMs: 0 });
      }
      // All commands are in the log, but the coordinator does not learn that.
      if (this.commandsLeft === 0) throw new LogError('NOT_LEADER');
    };
    const stored = [...(this.#machine.group('g')?.consumers.values() ?? [])];
    return new ClassicGroup({ name: 'g', env: this.#env, nowMs: () => this.time.nowMs, store }, stored);
  }

  join(member = '', instance = ''): Promise<Joined> {
    const subscription = { topics: [], topicIds: new Set<number>(), mayRead: CALLER.mayRead };
    return this.group.join({ ...joinOf([]), member, instance, ...subscription }, CALLER);
  }

  /** Completes a rebalance with these members, of which an empty id is new. */
  async stabilize(ids: readonly string[], instance = ''): Promise<MemberClaim[]> {
    const joins = Promise.all(ids.map((id) => this.join(id, instance)));
    await this.time.advance(100);
    const claims = (await joins).map(claimOf);
    await Promise.all(claims.map((claim) => this.group.sync(claim, new Map(), CALLER.signal)));
    return claims;
  }

  leave({ member }: MemberClaim): Promise<void> {
    return this.group.leave(this.group.member(member)!, 'left');
  }
}

test.each([
  { commands: 0, state: 'Stable', members: 3 },
  { commands: 1, state: 'PreparingRebalance', members: 3 },
  { commands: 2, state: 'PreparingRebalance', members: 3 },
  { commands: 3, state: 'Stable', members: 2 },
])('after $commands of the 3 commands of a generation, the next coordinator finds $state', async (expected) => {
  const scene = new Scene();
  const [leaving, ...staying] = await scene.stabilize(['', '', '']);
  const ids = staying.map(({ member }) => member);
  await scene.leave(leaving!);
  scene.commandsLeft = expected.commands;
  await Promise.all(ids.map((id) => expect(scene.join(id)).rejects.toMatchObject({ code: 'NOT_LEADER' })));

  scene.commandsLeft = Number.POSITIVE_INFINITY;
  scene.group = scene.recover();
  expect([scene.group.state, scene.group.members.length]).toEqual([expected.state, expected.members]);

  const joins = Promise.all(ids.map((id) => scene.join(id)));
  await scene.time.advance(2 * joinOf([]).sessionMs);
  scene.group.tick();
  const current = (await joins).map(claimOf);
  const next = scene.recover();
  expect(next.members.map(({ member }) => member)).toEqual(ids);
  for (const claim of current) next.expectCommitter(claim);
  for (const claim of staying) expect(() => next.expectCommitter(claim)).toThrow('old-generation');
  expect(() => next.expectCommitter(leaving!)).toThrow('unknown-member');
});

test.each([0, 1, 2])('a store that fails after %i commands leads to another generation', async (commands) => {
  const scene = new Scene();
  const ids = (await scene.stabilize(['', ''])).map(({ member }) => member);
  scene.commandsLeft = commands;
  await Promise.all(ids.map((id) => expect(scene.join(id)).rejects.toMatchObject({ code: 'NOT_LEADER' })));
  expect(scene.group.state).toBe('PreparingRebalance');

  scene.commandsLeft = Number.POSITIVE_INFINITY;
  expect(await scene.stabilize(ids)).toMatchObject([{ generation: 3 }, { generation: 3 }]);
  expect(scene.lines.map(({ fields }) => fields)).toMatchObject([
    { generation: 1 },
    { generation: 3, cause: 'the members could not be stored' },
  ]);
});

test('a restarted static member that cannot be stored causes a rebalance', async () => {
  const scene = new Scene();
  await scene.stabilize([''], 'static');
  scene.commandsLeft = 0;
  await expect(scene.join('', 'static')).rejects.toMatchObject({ code: 'NOT_LEADER' });
  expect(scene.group.state).toBe('PreparingRebalance');
});

test('a commit from outside waits until the log has no member that could undo it', async () => {
  const scene = new Scene();
  const [member] = await scene.stabilize(['']);
  scene.commandsLeft = 0;
  await expect(scene.leave(member!)).rejects.toMatchObject({ code: 'NOT_LEADER' });
  scene.recover().expectCommitter(member!);
  expect(() => scene.group.expectCommitter(OUTSIDE)).toThrow(expect.objectContaining({ code: 'NOT_YET' }));

  scene.commandsLeft = Number.POSITIVE_INFINITY;
  scene.group.tick();
  await scene.time.advance(1);
  scene.group.expectCommitter(OUTSIDE);
  expect(() => scene.recover().expectCommitter(member!)).toThrow('unknown-member');
});

test('each generation is logged once, with its members and the first cause of its rebalance', async () => {
  const scene = new Scene();
  const [first, second] = await scene.stabilize(['', '']);
  await scene.join(second!.member);
  await scene.leave(first!);
  await scene.stabilize([second!.member]);

  const consumers = [`kafka:${first!.member}`, `kafka:${second!.member}`];
  expect(scene.lines.map(({ fields }) => fields)).toEqual([
    { consumerGroup: 'g', generation: 1, cause: `${first!.member} joined`, members: 2, consumers },
    { consumerGroup: 'g', generation: 2, cause: `${first!.member} left`, members: 1, consumers: consumers.slice(1) },
  ]);
});
