/** Random lives of a group with dynamic and static members. Right and wrong requests probe each of its states. */
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { connectTo, coordinates } from '../../server/kafka/support/connect.ts';
import { commitRequest, joinRequest, subscriptionOf } from '../../server/kafka/support/requests.ts';
import type { Message, Wire } from '../../server/kafka/support/wire.ts';
import { eventually } from '../../support/eventually.ts';
import { type Both, both, type Pair, type Side } from './pair.ts';

const MEMBER_ID_REQUIRED = 79;

interface Member {
  readonly instance: string | null;
  readonly wires: Both<Wire>;
  ids: Both<string>;
  protocols: readonly string[];
  /** Changes as the owned partitions of a cooperative member do. */
  userData: string;
}

export class GroupComparison {
  readonly #pair: Pair;
  readonly #name: string;
  readonly #topic: string;
  #members: Member[] = [];
  /** Members that have left or were replaced. */
  readonly #former: Pick<Member, 'ids' | 'instance'>[] = [{ ids: ['nobody', 'nobody'], instance: null }];
  /** The last responses to JoinGroup. */
  #joined: Both<Message> = [{ generationId: 0 }, { generationId: 0 }];

  constructor(pair: Pair, name: string, topic: string) {
    this.#pair = pair;
    this.#name = name;
    this.#topic = topic;
  }

  async run(steps: number): Promise<void> {
    const pair = this.#pair;
    const topics = [{ name: this.#topic, numPartitions: 2, replicationFactor: 1 }];
    await pair.ask('CreateTopics', { topics }, 4);
    await pair.settle();
    await both((side) => coordinates(pair.wires[side], this.#name));
    await pair.ask('FindCoordinator', { key: this.#name, coordinatorKeys: [this.#name] });
    await pair.ask('DescribeGroups', { groups: [this.#name] });
    await pair.ask('DeleteGroups', { groupsNames: [this.#name] });
    await this.#deleteOffsets();
    for (let step = 0; step < steps; step++) {
      if (this.#members.length === 0 || pair.random.chance(0.25)) await this.#add(step);
      else await this.#change(pair.random.pick(this.#members), step);
      await this.#probe(true);
    }
    while (this.#members.length > 0) await this.#leave(this.#members[0]!);
    await this.#deleteOffsets();
    await pair.ask('OffsetCommit', commitRequest({ groupId: this.#name }, this.#topic, 7));
    await pair.ask('DeleteGroups', { groupsNames: [this.#name] });
    await this.#fetchOffsets();
  }

  async #add(step: number): Promise<void> {
    const { random, addresses } = this.#pair;
    const member: Member = {
      instance: random.chance(0.5) ? `instance-${step}` : null,
      wires: await both((side) => connectTo(addresses[side])),
      ids: ['', ''],
      // Kafka breaks a tie of votes at random, so all members have the same order.
      protocols: ['cooperative-sticky', 'range'].slice(random.below(2)),
      userData: '',
    };
    this.#members.push(member);
    await this.#rebalance(member);
  }

  async #change(member: Member, step: number): Promise<void> {
    const [leads, leadsHere] = ([0, 1] as const).map((side) => this.#joined[side].leader === member.ids[side]);
    // The two may choose different leaders.
    const kind = this.#pair.random.pick(leads === leadsHere ? ['leave', 'revoke', 'again', 'restart'] : ['leave']);
    if (kind === 'leave') return await this.#leave(member);
    if (kind === 'revoke') member.userData = `step ${step}`;
    if (kind === 'restart' && member.instance !== null) {
      this.#former.push({ ...member });
      member.ids = ['', ''];
    } else if (kind === 'revoke' || leads) return await this.#rebalance(member);
    const responses = await this.#join(member);
    const comparable = (side: Side) => {
      const { leader, generationId } = responses[side];
      if (leads) this.#joined[side].leader = member.ids[side];
      return {
        ...responses[side],
        leader: leads && leader,
        generationId: generationId - this.#joined[side].generationId,
      };
    };
    this.#pair.compare('JoinGroup', kind, [comparable(0), comparable(1)]);
    await this.#pair.ask('SyncGroup', (side: Side) => this.#syncOf(member, side));
  }

  async #leave(member: Member): Promise<void> {
    const isByInstance = member.instance !== null && this.#pair.random.chance(0.5);
    await this.#pair.ask('LeaveGroup', (side: Side) => {
      const claim = this.#claimOf(member, side);
      return { ...claim, members: [{ ...claim, ...(isByInstance && { memberId: '' }) }] };
    });
    this.#members = this.#members.filter((each) => each !== member);
    this.#former.push(member);
    if (this.#members.length > 0) await this.#rebalance();
  }

  async #join(member: Member): Promise<Both<Message>> {
    const pair = this.#pair;
    const version = pair.version('JoinGroup', member.instance === null ? 0 : 5);
    const protocols = member.protocols.map((name) => ({
      name,
      metadata: subscriptionOf([this.#topic], member.userData),
    }));
    const request = { ...joinRequest(this.#name, []), groupInstanceId: member.instance, protocols };
    const responses = await both(async (side) => {
      const join = (memberId: string) => member.wires[side].ask('JoinGroup', { ...request, memberId }, version);
      const response = await join(member.ids[side]);
      return response.errorCode === MEMBER_ID_REQUIRED ? await join(response.memberId) : response;
    });
    member.ids = [responses[0].memberId, responses[1].memberId];
    pair.aliases.set(...member.ids);
    return responses;
  }

  /** @param first The member whose request causes the rebalance. */
  async #rebalance(first?: Member): Promise<void> {
    const pair = this.#pair;
    const joins = first === undefined ? [] : [this.#join(first)];
    const others = this.#members.filter((each) => each !== first);
    if (others.length > 0) {
      const isPreparing = async (side: Side) =>
        (await pair.wires[side].ask('Heartbeat', this.#claimOf(others[0]!, side))).errorCode ===
        CODES.REBALANCE_IN_PROGRESS;
      await both((side) => eventually(() => isPreparing(side), { what: 'a rebalance' }));
      await this.#probe(true);
    }
    const all = await Promise.all([...joins, ...others.map((member) => this.#join(member))]);
    const comparable = (side: Side) => ({
      responses: all.map((each) => {
        const { generationId, leader, memberId, members, ...rest } = each[side];
        const isNext = generationId > this.#joined[side].generationId && generationId === all[0]![side].generationId;
        return { ...rest, memberId, isNext, hasMembersIfLeader: members.length > 0 === (leader === memberId) };
      }),
      members: all.flatMap((each) => each[side].members).map(({ memberId, metadata }) => ({ memberId, metadata })),
    });
    pair.compare('JoinGroup', 'rebalance', [comparable(0), comparable(1)]);
    this.#joined = all[0]!;
    await this.#probe(false);
    const version = pair.version('SyncGroup');
    const synced = this.#members.map((member) =>
      both((side) => member.wires[side].ask('SyncGroup', this.#syncOf(member, side), version)),
    );
    for (const responses of await Promise.all(synced)) pair.compare('SyncGroup', 'rebalance', responses);
  }

  #claimOf({ ids, instance }: Pick<Member, 'ids' | 'instance'>, side: Side, shift = 0): Message {
    const generationId = this.#joined[side].generationId + shift;
    return {
      groupId: this.#name,
      memberId: ids[side],
      groupInstanceId: instance,
      generationId,
      generationIdOrMemberEpoch: generationId,
    };
  }

  /** The first member gets no assignment. */
  #syncOf(member: Pick<Member, 'ids' | 'instance'>, side: Side, shift = 0): Message {
    const assignments = this.#members
      .slice(1)
      .map(({ ids }, at) => ({ memberId: ids[side], assignment: Buffer.of(at) }));
    const protocolName = this.#joined[side].protocolName;
    return { ...this.#claimOf(member, side, shift), protocolType: 'consumer', protocolName, assignments };
  }

  async #deleteOffsets(): Promise<void> {
    const partitions = [this.#pair.random.below(2), 5].map((partitionIndex) => ({ partitionIndex }));
    const topics = [this.#topic, 'missing'].map((name) => ({ name, partitions }));
    await this.#pair.ask('OffsetDelete', { groupId: this.#name, topics });
    await this.#fetchOffsets();
  }

  #fetchOffsets(): Promise<unknown> {
    const version = this.#pair.version('OffsetFetch');
    const named = [this.#topic, 'missing'].map((name) => ({ name, partitionIndexes: [0, 1, 5] }));
    const group = { groupId: this.#name, topics: version > 1 && this.#pair.random.chance(0.3) ? null : named };
    return this.#pair.ask('OffsetFetch', { ...group, groups: [group] }, version);
  }

  /** Sends requests that do not change the members. @param maySync A valid SyncGroup would not wait. */
  async #probe(maySync: boolean): Promise<void> {
    const [pair, groupId, topic] = [this.#pair, this.#name, this.#topic];
    const { random } = pair;
    const known = this.#members.filter(({ ids }) => ids[0] !== '');
    for (let left = 5; left > 0; left--) {
      const former = random.pick(this.#former);
      const sender = known.length > 0 && random.chance(0.7) ? random.pick(known) : former;
      const shift = random.pick([0, 0, 0, -1, 1]);
      const commit = (isOutside: boolean) => {
        const committedMetadata = random.pick([
          null,
          '',
          'note',
          ...(shift === 0 && !isOutside && sender !== former && maySync ? ['x'.repeat(5_000)] : []),
        ]);
        const partitions = [
          { partitionIndex: random.pick([0, 1, 5]), committedOffset: random.below(99), committedMetadata },
        ];
        const topics = [{ name: random.pick([topic, topic, topic, 'missing']), partitions }];
        return pair.ask('OffsetCommit', (side: Side) => ({
          groupId,
          topics,
          ...(!isOutside && this.#claimOf(sender, side, shift)),
        }));
      };
      const join = (mistake: (side: Side) => object) =>
        pair.ask('JoinGroup', (side: Side) => ({ ...joinRequest(groupId, [topic]), ...mistake(side) }));
      await random.pick<() => unknown>([
        () => pair.ask('Heartbeat', (side: Side) => this.#claimOf(sender, side, shift)),
        () => pair.ask('SyncGroup', (side: Side) => this.#syncOf(sender, side, maySync ? shift : 1)),
        () => commit(false),
        () => commit(random.chance(0.5)),
        () => this.#fetchOffsets(),
        () => this.#deleteOffsets(),
        () =>
          pair.ask('LeaveGroup', (side: Side) => ({
            ...this.#claimOf(former, side),
            members: [this.#claimOf(former, side)],
          })),
        () => join((side) => this.#claimOf(former, side)),
        () => {
          const foreign = [{ protocolType: 'connect' }, { protocols: [{ name: 'other' }] }];
          const mistake = random.pick([
            { sessionTimeoutMs: 10 },
            { groupId: '' },
            { protocols: [] },
            ...(known.length > 0 ? foreign : []),
          ]);
          return join(() => mistake);
        },
        () => known.length > 0 && pair.ask('DeleteGroups', { groupsNames: [groupId] }),
        () => known.length === this.#members.length && pair.ask('DescribeGroups', { groups: [groupId] }),
        () =>
          pair.ask('ListGroups', { statesFilter: random.pick([[], ['stable']]) }, undefined, (response) => {
            response.groups = response.groups.filter((each: Message) => each.groupId === groupId);
          }),
      ])();
    }
  }
}
