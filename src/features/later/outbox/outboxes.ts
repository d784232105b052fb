/**
 * Outboxes, on any node: records for one or more topics that are appended once a transaction elsewhere was committed.
 * The name of the outbox chooses the partition of `.later` whose leader knows its transactions (outbox-leader.ts).
 */

import { recordOfJson } from '../../../base/json.ts';
import { askAll, LeaderRequests, REQUEST_MS } from '../../../broker/leader-requests.ts';
import type { OnTopics } from '../../../broker/on-topics.ts';
import { checkDeferredBatch, checkRecordSize } from '../../../broker/record-check.ts';
import { TICK_MS } from '../../../broker/running-time.ts';
import type { Shedding } from '../../../broker/shedding.ts';
import { type AnswerOf, type CallOf, decodeCall, encodeCall } from '../../../cluster/index.ts';
import type { CatalogPartition, CatalogTopic } from '../../../machines/index.ts';
import { crc32c } from '../../../partition/index.ts';
import {
  CHECK_MS_DEFAULT,
  CHECK_MS_MAX,
  DELIVERIES,
  DELIVERY_WAIT_MS_MAX,
  type Decided,
  type Delivery,
  encodeRecordBatch,
  type Fields,
  type FieldsOf,
  type Handlers,
  LogError,
  type NewRecord,
  nameProblem,
  type OUTBOX_OPERATIONS,
  PREPARED_BYTES_MAX,
  PREPARED_RECORDS_MAX,
  type PreparedInfo,
  type PreparedList,
  partitionOfKey,
  REF_CHARS_MAX,
  VERDICTS,
  type Verdict,
} from '../../../protocol/index.ts';
import { LATER_TOPIC } from '../later-topic.ts';
import { decodeParts, encodeParts, OutboxLeader, type OutboxLeaderParts, type PreparedPart } from './leader.ts';

export interface OutboxesParts extends OnTopics {
  readonly shedding: Shedding;
  readonly recordBytesMax: number;
  readonly batchBytesMax: number;
}

/** Records of one request that go to one partition. */
export interface PreparedBatch {
  readonly topic: { readonly name: string };
  readonly batch: Uint8Array;
}

/** The checks of the caller's permissions. */
export interface PreparePermissions {
  /** Runs before anything else looks at the topic. @throws LogError as for a missing topic, if it is hidden. */
  expectVisible(topic: string): void;
  /** Returns the batch as the caller may append it. @throws LogError FORBIDDEN */
  allowed(prepared: PreparedBatch): Uint8Array;
}

/** Time for the way to the leader and back, beyond the wait for a delivery. */
const ROUND_TRIP_MS = 250;
const ID = /^[A-Za-z0-9_-]{1,64}$/;

export class Outboxes implements Handlers<typeof OUTBOX_OPERATIONS> {
  readonly #parts: OutboxesParts;
  readonly #requests: LeaderRequests;
  /** By group: the partitions of `.later` that this node leads. */
  readonly #led = new Map<number, OutboxLeader>();
  #dueMs = 0;

  constructor(parts: OutboxesParts) {
    this.#parts = parts;
    this.#requests = new LeaderRequests(parts, (_, body) => this.onRequest(body));
  }

  /** @returns the leader's side, until its end() is called. */
  lead(groupId: number, parts: OutboxLeaderParts): OutboxLeader {
    const leader = new OutboxLeader(parts, {
      onRepeated: () => this.#parts.metrics.add('logdrive_outbox_repeated_total'),
      onEnd: () => {
        if (this.#led.get(groupId) === leader) this.#led.delete(groupId);
      },
    });
    this.#led.set(groupId, leader);
    return leader;
  }

  tick(): void {
    const nowMs = this.#parts.env.clock.monotonicMs();
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + TICK_MS;
    let [open, unanswered] = [0, 0];
    for (const leader of this.#led.values()) {
      leader.tick();
      open += leader.open;
      unanswered += leader.unanswered;
    }
    this.#parts.metrics.set('logdrive_outbox_open', open);
    this.#parts.metrics.set('logdrive_outbox_unanswered', unanswered);
  }

  /**
   * @param permissions Absent: the caller may do everything.
   * @throws LogError FORBIDDEN, TOPIC_NOT_FOUND by `permissions`
   */
  async prepare(
    fields: FieldsOf<'prepare'>,
    _signal?: AbortSignal,
    permissions?: PreparePermissions,
  ): Promise<PreparedInfo> {
    const { env, topics, shedding } = this.#parts;
    shedding.expect('appends');
    const { outbox, records, id = Buffer.from(env.random.bytes(16)).toString('hex') } = fields;
    const { ref = id, checkAfterMs = CHECK_MS_DEFAULT } = fields;
    expectNames(outbox, id);
    // All with an empty one would count as one transaction.
    if (ref === '' || ref.length > REF_CHARS_MAX) {
      throw new LogError('INVALID', `ref has 1 to ${REF_CHARS_MAX} characters`);
    }
    if (checkAfterMs < 1 || checkAfterMs > CHECK_MS_MAX) {
      throw new LogError('INVALID', `checkAfterMs is 1 to ${CHECK_MS_MAX}: a day.`);
    }
    const parts = this.#partsOf(records, id, permissions);
    const bytes = encodeParts(parts);
    if (bytes.length > PREPARED_BYTES_MAX) {
      throw new LogError('TOO_LARGE', `Records of ${bytes.length} bytes are over the limit for one transaction.`, {
        details: { limitBytes: PREPARED_BYTES_MAX, actualBytes: bytes.length },
      });
    }
    await topics.ensureInternal(LATER_TOPIC);
    const transaction = { outbox, id, ref, records: records.length, checkAfterMs };
    const { prepared } = await this.#send(outbox, { prepare: transaction }, [bytes]);
    return prepared![0]!;
  }

  /** One for each partition that gets some of the records. */
  #partsOf(
    records: readonly object[],
    id: string,
    permissions: PreparePermissions | undefined,
  ): readonly PreparedPart[] {
    if (records.length === 0 || records.length > PREPARED_RECORDS_MAX) {
      throw new LogError('INVALID', `records must be a list of 1 to ${PREPARED_RECORDS_MAX} records`);
    }
    const { routes, env, recordBytesMax, batchBytesMax } = this.#parts;
    const groups = new Map<number, NewRecord[]>();
    for (const given of records) {
      const { topic: name } = given as Fields;
      if (typeof name !== 'string') throw new LogError('INVALID', 'each record must name its topic');
      const record = recordOfJson(given);
      checkRecordSize(record, recordBytesMax);
      permissions?.expectVisible(name);
      const { partitions } = routes.topic({ name });
      // Those without a key stay together.
      const { groupId } = partitions[partitionOfKey(record.key ?? Buffer.from(id), partitions.length)]!;
      const group = groups.get(groupId);
      if (group === undefined) groups.set(groupId, [record]);
      else group.push(record);
    }
    return [...groups].map(([target, group]) => {
      const topic = this.#parts.host.catalog.topicOfGroup(target)!;
      const encoded = encodeRecordBatch(group, { nowMs: env.clock.nowMs(), crc32c });
      const batch = permissions?.allowed({ topic: { name: topic.name }, batch: encoded }) ?? encoded;
      const partition = topic.partitions.find(({ groupId }) => groupId === target)!;
      checkDeferredBatch({ topic, partition }, batch, { batchBytesMax });
      return { target, batch };
    });
  }

  async decide({ outbox, id, verdict, waitMs }: FieldsOf<'decide'>): Promise<Decided> {
    expectNames(outbox, id);
    if (waitMs !== undefined && waitMs > DELIVERY_WAIT_MS_MAX) {
      throw new LogError('INVALID', `waitMs is at most ${DELIVERY_WAIT_MS_MAX}, not ${waitMs}.`);
    }
    if (!isVerdict(verdict)) throw new LogError('INVALID', `verdict must be one of ${VERDICTS.join(', ')}`);
    const decide = { outbox, id, isCommit: verdict === 'commit' };
    await this.#send(outbox, { decide });
    if (waitMs === undefined || !decide.isCommit) return { verdict };
    return { verdict, delivery: await this.#deliveryOf(decide, waitMs) };
  }

  /** A call of its own, so that no failure of the wait can hide that the verdict is durable. */
  async #deliveryOf(decide: NonNullable<CallOf<'outbox'>['decide']>, waitMs: number): Promise<Delivery> {
    const groupId = this.#groupOf(decide.outbox);
    const deadlineMs = this.#parts.env.clock.monotonicMs() + waitMs + ROUND_TRIP_MS;
    try {
      const { head } = await this.#requests.send(groupId, 'outbox', { groupId, decide, waitMs }, deadlineMs);
      // A leader of version 0.3.0 does not wait, and reports nothing.
      return DELIVERIES.find((delivery) => delivery === head.delivery) ?? 'pending';
    } catch (error) {
      if (!LogError.is(error)) throw error;
      return 'pending';
    }
  }

  async takeChecks({ outbox }: FieldsOf<'takeChecks'>): Promise<PreparedList> {
    if (this.#laterTopic() === undefined) return { prepared: [] };
    const { prepared = [] } = await this.#send(outbox, { check: outbox });
    return { prepared };
  }

  async listPrepared({ outbox, partial = false }: FieldsOf<'listPrepared'>): Promise<PreparedList> {
    const waiting = this.#laterTopic();
    if (waiting === undefined) return { prepared: [] };
    const isWanted = ({ groupId }: CatalogPartition): boolean =>
      outbox === undefined || groupId === this.#groupOf(outbox);
    const { answers, missing } = await askAll(
      waiting.partitions.filter(isWanted),
      this.#parts.env,
      partial,
      async ({ groupId }, ...limits) => {
        return (await this.#requests.send(groupId, 'outbox', { groupId, list: outbox ?? '' }, ...limits)).head;
      },
    );
    const prepared = answers.flatMap((answer) => answer.prepared ?? []);
    return { prepared: prepared.sort((a, b) => a.preparedMs - b.preparedMs), ...(missing.length > 0 && { missing }) };
  }

  /** From any node, for a partition of `.later` that this one leads. */
  async onRequest(body: Uint8Array): Promise<readonly Uint8Array[]> {
    const { head, bytes } = decodeCall(body, 'outbox');
    const { groupId, prepare, decide, check, list, waitMs } = head;
    const leader = this.#led.get(groupId);
    if (leader === undefined) throw new LogError('NOT_LEADER');
    const answer = (fields: AnswerOf<'outbox'>): Uint8Array[] => encodeCall(fields);
    if (prepare !== undefined) return answer({ prepared: [await leader.prepare(prepare, decodeParts(bytes))] });
    if (check !== undefined) return answer({ prepared: await leader.takeChecks(check) });
    if (list !== undefined) return answer({ prepared: await leader.list(list) });
    await leader.decide(decide!, decide!.isCommit ? 'commit' : 'rollback');
    return answer(waitMs === undefined ? {} : { delivery: await leader.delivery(decide!, waitMs) });
  }

  /**
   * Undefined: nothing was ever prepared.
   * @throws LogError NO_LEADER on a node that is still recovering, whose catalog is empty.
   */
  #laterTopic(): CatalogTopic | undefined {
    const { host, routes } = this.#parts;
    routes.expectMember();
    return host.catalog.topic(LATER_TOPIC.name);
  }

  #groupOf(outbox: string): number {
    const { partitions } = this.#parts.host.catalog.topic(LATER_TOPIC.name)!;
    return partitions[partitionOfKey(Buffer.from(outbox), partitions.length)]!.groupId;
  }

  async #send(
    outbox: string,
    call: Omit<CallOf<'outbox'>, 'groupId'>,
    bytes?: readonly Uint8Array[],
  ): Promise<AnswerOf<'outbox'>> {
    if (this.#laterTopic() === undefined) throw new LogError('NOT_FOUND');
    return await this.#ask({ groupId: this.#groupOf(outbox), ...call }, bytes);
  }

  async #ask(call: CallOf<'outbox'>, bytes?: readonly Uint8Array[]): Promise<AnswerOf<'outbox'>> {
    const deadlineMs = this.#parts.env.clock.monotonicMs() + REQUEST_MS;
    return (await this.#requests.send(call.groupId, 'outbox', call, deadlineMs, bytes && { bytes })).head;
  }
}

function isVerdict(text: string): text is Verdict {
  return (VERDICTS as readonly string[]).includes(text);
}

function expectNames(outbox: string, id: string): void {
  const problem = nameProblem('outbox', outbox);
  if (problem !== undefined) throw new LogError('INVALID', problem);
  if (!ID.test(id)) throw new LogError('INVALID', 'id has 1 to 64 characters of A-Z, a-z, 0-9, underscore and hyphen');
}
