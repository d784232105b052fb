/** A topic is deleted while a classic group has positions in it. */
import { expect, test } from 'vitest';
import type { Joined, KafkaGroupRequest, MemberClaim } from '../../../src/features/groups/kafka-requests.ts';
import { CALLER, claimOf, joinOf, OUTSIDE } from './support/classic.ts';
import { Led } from './support/led.ts';

const [OLD, KEPT, RESTORED] = [1, 2, 3];

class Scene {
  #led = new Led();

  /** A group with positions in OLD and KEPT, and a member for each subscription. */
  async begin(...subscriptions: readonly number[][]): Promise<MemberClaim[]> {
    this.#led.topics.set(KEPT, 1);
    for (const id of [OLD, KEPT]) await this.commit(OUTSIDE, id);
    const joins = subscriptions.map((ids) => this.startJoin(OUTSIDE, ids));
    const members = (await this.#led.wait(Promise.all(joins))).map(claimOf);
    await this.sync(members[0]!);
    return members;
  }

  async replaceOldTopic(waitMs = 1_000): Promise<void> {
    this.#led.topics.delete(OLD);
    this.#led.topics.set(RESTORED, 1);
    await this.#led.time.advance(waitMs);
  }

  moveCoordinator(): void {
    const { machine, topics, leader } = this.#led;
    leader.end();
    this.#led = new Led({ machine, topics });
  }

  async savedTopics(): Promise<number[]> {
    await this.#led.time.advance(1_000);
    return [...this.#led.machine.group('g')!.topics.keys()];
  }

  join(claim: MemberClaim, ids: readonly number[]): Promise<Joined> {
    return this.#led.wait(this.startJoin(claim, ids));
  }

  sync(claim: MemberClaim): Promise<unknown> {
    return this.#ask({ kind: 'sync', group: 'g', ...claim, assignments: new Map() });
  }

  heartbeat(claim: MemberClaim): Promise<unknown> {
    return this.#ask({ kind: 'heartbeat', group: 'g', ...claim });
  }

  commit(claim: MemberClaim, topicId: number): Promise<unknown> {
    const rows = [{ topicId, partition: 0, next: 1, note: '' }];
    return this.#ask({ kind: 'commit', group: 'g', ...claim, topicIds: [topicId], rows });
  }

  startJoin({ member }: MemberClaim, ids: readonly number[]): Promise<Joined> {
    const request = { ...joinOf(ids.map(this.#led.topics.nameOf)), member };
    return this.#led.leader.answerClassic({ kind: 'join', group: 'g', ...request }, CALLER) as Promise<Joined>;
  }

  #ask(request: KafkaGroupRequest): Promise<unknown> {
    return this.#led.wait(this.#led.leader.answerClassic(request, CALLER));
  }
}

test('a member that does not subscribe to the topic is not disturbed', async () => {
  const scene = new Scene();
  const [member] = await scene.begin([KEPT]);
  await scene.replaceOldTopic();
  await expect(scene.heartbeat(member!)).resolves.toBeUndefined();
  expect(await scene.savedTopics()).toEqual([KEPT]);
});

test.each([false, true])('a subscriber is removed at once (new coordinator: %s)', async (moves) => {
  const scene = new Scene();
  const [member] = await scene.begin([OLD, KEPT]);
  if (moves) scene.moveCoordinator();
  await scene.replaceOldTopic();
  await expect(scene.heartbeat(member!)).rejects.toThrow('unknown-member');
  expect(await scene.savedTopics()).toEqual([KEPT]);
});

test('the other members of its group can commit before they rebalance', async () => {
  const scene = new Scene();
  const [, other] = await scene.begin([OLD], [KEPT]);
  await scene.replaceOldTopic();
  await expect(scene.heartbeat(other!)).rejects.toThrow('rebalancing');
  await scene.commit(other!, KEPT);
  expect((await scene.join(other!, [KEPT])).members).toMatchObject([{ member: other!.member }]);
  expect(await scene.savedTopics()).toEqual([KEPT]);
});

test.each(['join', 'commit'])('a subscriber cannot %s before the next tick', async (kind) => {
  const scene = new Scene();
  const [member] = await scene.begin([OLD]);
  await scene.replaceOldTopic(0);
  const answer = kind === 'join' ? scene.join(member!, [RESTORED]) : scene.commit(member!, RESTORED);
  await expect(answer).rejects.toThrow('unknown-member');
});

test('a subscriber cannot commit in the restored topic, not even on the next coordinator', async () => {
  const scene = new Scene();
  const [stale, other] = await scene.begin([OLD], [KEPT]);
  await scene.replaceOldTopic();
  await scene.commit(other!, RESTORED);
  await expect(scene.commit(stale!, RESTORED)).rejects.toThrow('unknown-member');
  expect(await scene.savedTopics()).toContain(OLD);
  scene.moveCoordinator();
  await expect(scene.commit(stale!, RESTORED)).rejects.toThrow('unknown-member');
});

test('a member that has committed in the topic counts as a subscriber', async () => {
  const scene = new Scene();
  const [member] = await scene.begin([]);
  await scene.commit(member!, OLD);
  await scene.replaceOldTopic();
  await expect(scene.heartbeat(member!)).rejects.toThrow('unknown-member');
});
