/** The assignor `range` gives each of some random members the same partitions as Kafka's assignor does. */
import { coordinates } from '../../server/kafka/support/connect.ts';
import { firstHeartbeat } from '../../server/kafka/support/member.ts';
import type { Message } from '../../server/kafka/support/wire.ts';
import { eventually } from '../../support/eventually.ts';
import { both, type Pair, type Side } from './pair.ts';

const MEMBERS = 6;
/** These sort differently by code unit and by locale. */
const PREFIXES = ['a', 'B', '_', '10', '9', 'z-'];

export async function compareRanges(pair: Pair, groupId: string): Promise<void> {
  const { random } = pair;
  const names = ['a', 'b', 'c'].map((ending) => `${groupId}-${ending}`);
  const topics = names.map((name) => ({ name, numPartitions: 1 + random.below(9), replicationFactor: 1 }));
  await pair.ask('CreateTopics', { topics }, 4);
  await pair.settle();
  await both((side) => coordinates(pair.wires[side], groupId));
  const targetsOf = async (side: Side): Promise<Message> => {
    const [group] = (await pair.wires[side].ask('ConsumerGroupDescribe', { groupIds: [groupId] })).groups;
    const members = group.members.map(({ memberId, targetAssignment }: Message) => ({ memberId, targetAssignment }));
    return group.groupState !== 'Assigning' && { assignorName: group.assignorName, members };
  };
  // Kafka has one algorithm for equal subscriptions, and another for different ones.
  const share = random.pick([1, 0.6]);
  for (let at = 0; at < MEMBERS; at++) {
    const subscribed = names.filter((name) => name === names[0] || random.chance(share));
    const request = {
      ...firstHeartbeat(groupId, `${random.pick(PREFIXES)}${at}`, subscribed),
      instanceId: random.chance(0.5) ? `${random.pick(PREFIXES)}${at}` : null,
      serverAssignor: at === 0 || random.chance(0.5) ? 'range' : null,
    };
    await both((side) => pair.wires[side].ask('ConsumerGroupHeartbeat', request));
    const targets = await both((side) => eventually(() => targetsOf(side), { what: 'the assignment' }));
    pair.compare('ConsumerGroupDescribe', JSON.stringify(request), targets);
  }
}
