/** InitProducerId, and the other requests of transactional producers except Produce. */
import assert from 'node:assert';
import { LogError } from '../../../protocol/index.ts';
import { checked, type Handlers } from '../call.ts';
import { askGroup, memberOf } from '../groups/groups.ts';
import { commitOffsets } from '../groups/positions.ts';
import { attempt, Refusal } from '../wire/errors.ts';
import { askHome, NO_TRANSACTION } from './connection.ts';
import { TRANSACTION_ERRORS, writerOf } from './refusals.ts';

/** Flink asks for an hour by default. */
const TIMEOUT_MS_MAX = 3_600_000;
const TWO_MEMBERS = 'A static member cannot share a transaction with another consumer. Use one producer for each.';
const OLD_CONNECTION =
  'EndTxn came on a connection that is older than its transaction, so the client has to repeat it.';

export const TRANSACTION_HANDLERS: Handlers<
  'InitProducerId' | 'AddPartitionsToTxn' | 'AddOffsetsToTxn' | 'TxnOffsetCommit' | 'EndTxn'
> = checked({
  /** The id is random, and has 53 bits. Without a transactional id, nothing is stored. */
  async InitProducerId(request, call) {
    const { transactionalId, transactionTimeoutMs: timeoutMs } = request;
    const freshId = Number(Buffer.from(call.env.random.bytes(8)).readBigUInt64BE() >> 11n);
    if (transactionalId === null) return { producerId: freshId, producerEpoch: 0 };
    const result = await attempt(TRANSACTION_ERRORS, async () => {
      const writer = writerOf({ ...request, transactionalId }, call.options);
      if (timeoutMs < 1 || timeoutMs > TIMEOUT_MS_MAX) {
        throw new Refusal('INVALID_TRANSACTION_TIMEOUT', `transaction.timeout.ms must be from 1 to ${TIMEOUT_MS_MAX}.`);
      }
      const { producerId, epoch } = await askHome(call, { kind: 'init', ...writer, timeoutMs, freshId });
      return { producerId, producerEpoch: epoch };
    });
    return { producerEpoch: -1, ...result };
  },

  /** The home learns the partitions from their batches, so this only opens the transaction. */
  async AddPartitionsToTxn(request, call) {
    const producer = {
      transactionalId: request.v3AndBelowTransactionalId,
      producerId: request.v3AndBelowProducerId,
      producerEpoch: request.v3AndBelowProducerEpoch,
    };
    const status = await attempt(TRANSACTION_ERRORS, () =>
      call.transactions.open(writerOf(producer, call.options), call),
    );
    const partitionErrorCode = status.errorCode;
    const resultsByTopicV3AndBelow = request.v3AndBelowTopics.map(({ name, partitions }) => ({
      name,
      resultsByPartition: partitions.map((partitionIndex) => ({ partitionIndex, partitionErrorCode })),
    }));
    return { ...status, resultsByTopicV3AndBelow };
  },

  AddOffsetsToTxn: (request, call) =>
    attempt(TRANSACTION_ERRORS, async (): Promise<undefined> => {
      await call.transactions.open(writerOf(request, call.options), call);
      call.transactions.awaitEnd();
    }),

  /** The member is checked now, so that the client gets the usual error, and again at the commit. */
  TxnOffsetCommit: (request, call) =>
    commitOffsets(request.topics, call, async (positions) => {
      const writer = writerOf(request, call.options);
      const member = { ...memberOf(request), generation: request.generationId };
      const claim = await askGroup(call, { kind: 'claim', ...member, ...positions });
      return await attempt(TRANSACTION_ERRORS, async (): Promise<undefined> => {
        const offsets = { kind: 'claim', ...writer, claim } as const;
        // The offsets name their transaction, so a delay after this lookup cannot carry them into a later one.
        const { other: open } = await askHome(call, { ...offsets, opened: NO_TRANSACTION });
        assert(open !== undefined, 'a home refuses offsets that name no transaction');
        // A client that has closed this connection may have begun that transaction on another one.
        if (call.signal.aborted) throw new LogError('DRAINING');
        // The commit checks only the first member, and a static member is replaced without a new generation.
        if (member.instance !== '' && (open.member ?? claim.member) !== claim.member)
          throw new Refusal('INVALID_REQUEST', TWO_MEMBERS);
        const { other } = await askHome(call, { ...offsets, opened: open.opened });
        if (other !== undefined) throw new LogError('NOT_YET', 'Another transaction has begun meanwhile.');
      });
    }),

  async EndTxn(request, call) {
    call.transactions.stopWaiting();
    const { isAccepted, ...status } = await attempt(TRANSACTION_ERRORS, async () => ({
      isAccepted: await call.transactions.end(writerOf(request, call.options), request.committed, call),
    }));
    if (isAccepted === false) throw new LogError('INVALID', OLD_CONNECTION);
    return status;
  },
});
