/**
 * Random lives of a group of the consumer protocol (KIP-848). The two assignors choose different partitions, and the
 * epochs differ. So each side first settles, and then gets right and wrong requests about its own partitions.
 */
import { uuidOf } from '../../../src/server/kafka/wire/ids.ts';
import { coordinates } from '../../server/kafka/support/connect.ts';
import { firstHeartbeat } from '../../server/kafka/support/member.ts';
import { commitRequest } from '../../server/kafka/support/requests.ts';
import type { ApiName, Message } from '../../server/kafka/support/wire.ts';
import { eventually } from '../../support/eventually.ts';
import { type Both, both, type Pair, type Side } from './pair.ts';

/** One to three members get equal shares. */
const PARTITIONS = 6;
const MEMBERS_MAX = 3;
/** The first version of OffsetCommit and OffsetFetch with member epochs. */
const EPOCHS_VERSION = 9;
const MISTAKES: readonly object[] = [
  { memberId: '' },
  { memberEpoch: -3 },
  { memberEpoch: 7 },
  { memberEpoch: -1 },
  { rebalanceTimeoutMs: -1 },
  { subscribedTopicNames: null },
  { topicPartitions: null },
  { topicPartitions: [{ topicId: uuidOf(1), partitions: [0] }] },
  { serverAssignor: 'other' },
  { subscribedTopicRegex: '(' },
];

interface Member {
  readonly fields: Message;
  readonly states: Both<{ epoch: number; assigned: Message[] }>;
}

export class ConsumerGroupComparison {
  readonly #pair: Pair;
  readonly #name: string;
  readonly #topic: string;
  #members: Member[] = [];
  readonly #former: Member[] = [];

  constructor(pair: Pair, name: string, topic: string) {
    this.#pair = pair;
    this.#name = name;
    this.#topic = topic;
  }

  async run(steps: number): Promise<void> {
    const pair = this.#pair;
    const { random } = pair;
    const topics = [{ name: this.#topic, numPartitions: PARTITIONS, replicationFactor: 1 }];
    await pair.ask('CreateTopics', { topics }, 4);
    await pair.settle();
    await both((side) => coordinates(pair.wires[side], this.#name));
    await pair.ask('ConsumerGroupDescribe', { groupIds: [this.#name] });
    for (let step = 0; step < steps; step++) {
      const isAdding = this.#members.length < 2 || (this.#members.length < MEMBERS_MAX && random.chance(0.5));
      if (isAdding) await this.#join(`m${step}`, random.chance(0.5) ? `instance-${step}` : null);
      else await this.#change(random.pick(this.#members), step);
      await both((side) => eventually(() => this.#isSettled(side), { what: 'equal shares' }));
      await this.#describe();
      for (let left = 8; left > 0; left--) await this.#probe();
    }
    for (const member of this.#members) await this.#leave(member, -1);
    await pair.ask('OffsetCommit', commitRequest({ groupId: this.#name }, this.#topic, 7));
    await pair.ask('DeleteGroups', { groupsNames: [this.#name] });
  }

  async #join(memberId: string, instanceId: string | null): Promise<void> {
    const byPattern = { subscribedTopicNames: [], subscribedTopicRegex: `${this.#topic}|missing.*` };
    const fields = { ...firstHeartbeat(this.#name, memberId, [this.#topic]), instanceId, subscribedTopicRegex: '' };
    const states = await both(async () => ({ epoch: 0, assigned: [] }));
    const member = { fields: { ...fields, ...(this.#pair.random.chance(0.3) && byPattern) }, states };
    this.#members.push(member);
    this.#compare('ConsumerGroupHeartbeat', 'join', await both((side) => this.#confirm(member, side)));
  }

  async #change(member: Member, step: number): Promise<void> {
    const { instanceId, memberId } = member.fields;
    const kind = this.#pair.random.pick(instanceId === null ? ['leave', 'again'] : ['leave', 'restart', 'remove']);
    this.#members = this.#members.filter((each) => each !== member);
    if (kind !== 'again') this.#former.push(member);
    const removal = { groupId: this.#name, members: [{ groupInstanceId: instanceId }] };
    if (kind === 'remove') await this.#pair.ask('LeaveGroup', removal, this.#pair.version('LeaveGroup', 3));
    else await this.#leave(member, kind === 'restart' ? -2 : -1);
    if (kind === 'again') await this.#join(memberId, null);
    if (kind === 'restart') await this.#join(`m${step}`, instanceId);
  }

  #leave({ fields: { groupId, memberId, instanceId } }: Member, memberEpoch: number): Promise<unknown> {
    return this.#pair.ask('ConsumerGroupHeartbeat', { groupId, memberId, instanceId, memberEpoch });
  }

  async #confirm({ fields, states }: Member, side: Side): Promise<Message> {
    const state = states[side];
    const request = { ...fields, memberEpoch: state.epoch, topicPartitions: state.assigned };
    const response = await this.#pair.wires[side].ask('ConsumerGroupHeartbeat', request);
    if (response.errorCode !== 0) throw new Error(`Side ${side} refused a heartbeat: ${JSON.stringify(response)}`);
    state.epoch = response.memberEpoch;
    state.assigned = response.assignment.topicPartitions;
    return response;
  }

  /** Sends a round of heartbeats. @returns whether it has changed nothing, and the members have equal shares. */
  async #isSettled(side: Side): Promise<boolean> {
    const statesOf = () => JSON.stringify(this.#members.map(({ states }) => states[side]));
    const before = statesOf();
    for (const member of this.#members) await this.#confirm(member, side);
    const { groups } = await this.#pair.wires[side].ask('ConsumerGroupDescribe', { groupIds: [this.#name] });
    const share = PARTITIONS / this.#members.length;
    const areEqual = this.#members.every(({ states }) => states[side].assigned[0]?.partitions.length === share);
    return areEqual && statesOf() === before && groups[0].groupState === 'Stable';
  }

  async #describe(): Promise<void> {
    const [pair, groupId] = [this.#pair, this.#name];
    await pair.ask('ConsumerGroupDescribe', { groupIds: [groupId] }, undefined, ({ groups: [group] }) => {
      group.groupEpoch -= group.assignmentEpoch;
      group.assignmentEpoch = 0;
      for (const member of group.members) {
        member.memberEpoch = Math.sign(member.memberEpoch);
        for (const topic of [member.assignment, member.targetAssignment].flatMap((each) => each.topicPartitions))
          topic.partitions = topic.partitions.length;
      }
    });
    const filters = { typesFilter: pair.random.pick([[], ['consumer'], ['classic']]) };
    await pair.ask('ListGroups', filters, undefined, (response) => {
      response.groups = response.groups.filter((each: Message) => each.groupId === groupId);
    });
  }

  /** Sends a request that does not change the members. */
  async #probe(): Promise<void> {
    const [pair, groupId, name] = [this.#pair, this.#name, this.#topic];
    const { random } = pair;
    const { fields, states } = random.pick(
      this.#former.length > 0 && random.chance(0.3) ? this.#former : this.#members,
    );
    const shift = random.pick([0, 0, 1]);
    const claimOf = (side: Side) => {
      const memberEpoch = states[side].epoch + shift;
      return { groupId, memberId: fields.memberId, memberEpoch, generationId: memberEpoch };
    };
    const ask = async (api: ApiName, requestOf: (side: Side) => object, version?: number): Promise<void> => {
      const responses = await both((side) => pair.wires[side].ask(api, requestOf(side), version));
      this.#compare(api, JSON.stringify(requestOf(1)), responses);
    };
    const ownPartition = (side: Side): number => states[side].assigned[0].partitions[0];
    const stranger = firstHeartbeat(groupId, 'stranger', [name]);
    const mistake = random.pick(MISTAKES);
    const { instanceId } = random.pick(this.#members).fields;
    await random.pick<() => unknown>([
      () => ask('ConsumerGroupHeartbeat', (side) => ({ ...claimOf(side), instanceId: fields.instanceId })),
      () => ask('ConsumerGroupHeartbeat', () => ({ ...stranger, ...mistake })),
      () => instanceId !== null && ask('ConsumerGroupHeartbeat', () => ({ ...stranger, instanceId })),
      () => ask('OffsetCommit', (side) => commitRequest(claimOf(side), name, 5, ownPartition(side)), EPOCHS_VERSION),
      () => ask('OffsetFetch', (side) => ({ groups: [{ ...claimOf(side), topics: [] }] }), EPOCHS_VERSION),
      () => pair.ask('OffsetCommit', commitRequest({ groupId }, name, 5)),
      () => pair.ask('OffsetDelete', { groupId, topics: [{ name, partitions: [{}] }] }),
      () => pair.ask('DeleteGroups', { groupsNames: [groupId] }),
    ])();
  }

  /** Compares only the error codes. */
  #compare(api: ApiName, request: string, responses: Both<Message>): void {
    const [kafka, logdrive] = responses.map((response) => {
      return { errorCode: (response.topics?.[0]?.partitions[0] ?? response.groups?.[0] ?? response).errorCode };
    });
    this.#pair.compare(api, request, [kafka, logdrive]);
  }
}
