/**
 * Mistakes that no seed can show: they lie below what is simulated (docs/internals/simulation.md), or another rule
 * prevents the harm. Each names the test that fails with it.
 */
import type { TestedMutant } from '../mutant.ts';

const LEASE = 'src/partition/lease.ts';
const REJOINING = 'src/partition/repair/rejoining.ts';
const SENDER = 'src/broker/appends/delivery.ts';

export const TESTED_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'readers-not-spread',
    mistake: 'All clients draw the same order of their addresses, so one node serves every subscription.',
    test: 'test/client/spread.test.ts',
    edits: [
      {
        file: 'src/client/connection/node-pool.ts',
        from: 'endpoint.lot ??= this.#platform.random.next();',
        to: 'endpoint.lot ??= 0;',
      },
    ],
  },
  {
    id: 'idle-partition-dismissed-early',
    mistake: 'Retention stops visiting an idle partition whose records expire before the next sweep.',
    test: 'test/node/maintenance.test.ts',
    edits: [
      { file: 'src/node/maintenance.ts', from: 'const laterMs = nowMs + LOOKAHEAD_MS;', to: 'const laterMs = nowMs;' },
    ],
  },
  {
    id: 'changed-partition-stays-idle',
    mistake: 'A partition that changes does not return to the periodic loops until the next sweep.',
    test: 'test/node/watchlists.test.ts',
    edits: [{ file: 'src/node/watchlists.ts', from: 'this.#changed.add(groupId);', to: '' }],
  },
  {
    id: 'lost-job-prefetched',
    mistake: 'A job that has lost a lease is prefetched, so the death of that worker costs it a delivery.',
    test: 'test/features/queues/prefetching.test.ts',
    edits: [
      { file: 'src/features/queues/leader/dispatch/dispatcher.ts', from: '(record?.losses ?? 0) === 0 && ', to: '' },
    ],
  },
  {
    id: 'prefetching-resumes-early',
    mistake: 'A worker that has stopped prefetching is not told that a job still waits for a free handler.',
    test: 'test/features/queues/prefetching.test.ts',
    edits: [
      { file: 'src/features/queues/leader/queue-leader.ts', from: 'ahead > 0 || worker.needsHandler', to: 'ahead > 0' },
    ],
  },
  {
    id: 'bulk-job-prefetched-past-urgent',
    mistake: 'A worker with one handler prefetches a bulk job while an urgent one waits for its key.',
    test: 'test/client/queue/order.test.ts',
    edits: [{ file: 'src/client/queue/partition-jobs.ts', from: 'isSerial: isSerial || undefined,', to: '' }],
  },
  {
    id: 'lease-follows-refused-admit',
    mistake: 'A lease enters the log although the command that admits its job was refused in the same round.',
    test: 'test/features/queues/round-faults.test.ts',
    edits: [{ file: 'src/partition/replication/append-queue.ts', from: 'refusal = outcome;', to: '' }],
  },
  {
    id: 'paced-batches-leave-together',
    mistake: 'A producer sends small batches as early as it may, and then none for the rest of the round trip.',
    test: 'test/client/producer/slow-network.test.ts',
    edits: [{ file: 'src/client/producer/batch-pacer.ts', from: 'this.#sealedMs = nowMs;', to: '' }],
  },
  {
    id: 'direct-batch-overtakes',
    mistake: 'A producer changes to the leader while a follower is still forwarding its earlier batches.',
    test: 'test/client/producer/slow-network.test.ts',
    edits: [{ file: 'src/client/producer/partition-sender.ts', from: 'if (this.#queue.inFlight > 0) return;', to: '' }],
  },
  {
    id: 'stranded-batches-wait',
    mistake: 'A batch that was committed or moved while the clock was ahead waits for the time of that clock.',
    test: 'test/features/later/revisions.test.ts',
    edits: [{ file: 'src/features/later/stranded.ts', from: 'return found.offset < tail;', to: 'return tail < 0;' }],
  },
  {
    id: 'move-target-loses-silently',
    mistake: 'The target of a move takes a lost replica for a new one.',
    test: 'test/broker/balancing.test.ts',
    edits: [
      { file: 'src/node/host.ts', from: 'if (directory.isWitnessed(groupId)) await', to: 'if (groupId < 0) await' },
    ],
  },
  {
    id: 'vacant-with-witness-slot',
    mistake: 'A node keeps the witness slot of a removed replica, and reports a loss when the replica returns.',
    test: 'test/broker/balancing.test.ts',
    edits: [{ file: 'src/node/host.ts', from: 'clearWitness(vacant)', to: 'clearWitness([])' }],
  },
  {
    id: 'ready-while-filling',
    mistake: 'A replacement node that was ready while it had no replicas does not wait for them.',
    test: 'test/node/readiness.test.ts',
    edits: [{ file: 'src/node/filling.ts', from: ' && own.length > 0', to: '' }],
  },
  {
    // The simulated clock continues during a pause, as on most machines, so the lease has run out before another leader
    // is elected. The rule matters where the clock stops with the process.
    id: 'lease-kept-in-pause',
    mistake: 'The lease survives a pause of the process.',
    test: 'test/partition/lease.test.ts',
    edits: [
      {
        file: LEASE,
        from: 'if (isStalled || membership !== this.#membership) this.drop();',
        to: 'if (membership !== this.#membership) this.drop();',
      },
    ],
  },
  {
    id: 'log-discarded-early',
    mistake: 'A log that cannot be repaired is discarded before the other replicas have committed without it.',
    test: 'test/partition/given-up.test.ts',
    edits: [
      {
        file: REJOINING,
        from: 'this.#discardReason = reason;',
        to: "this.#discardReason = reason; this.#parts.events.onLogDiscarded(new StorageError('CORRUPT', reason));",
      },
    ],
  },
  {
    id: 'lot-without-sequence',
    mistake: 'A lot that is sent again looks like a new one to the topic of the dead letters.',
    test: 'test/features/queues/dead-letters/exactly-once.test.ts',
    edits: [
      {
        file: SENDER,
        from: 'const producer = { id: source.producerId(), ...id };',
        to: 'const producer = { id: source.producerId(), epoch: this.#context.env.clock.nowMs() % 2 ** 31, sequence: 0 };',
      },
    ],
  },
  {
    id: 'forwarded-call-refused-by-stale-catalog',
    mistake: "A partition's leader refuses a forwarded append because its own catalog lags.",
    test: 'test/api/latest-catalog.test.ts',
    edits: [
      {
        file: 'src/broker/leaders/incoming-calls.ts',
        from: 'this.#confirm(() => served.answer(from, body))',
        to: 'served.answer(from, body)',
      },
    ],
  },
  {
    id: 'trim-by-stale-retention',
    mistake: 'A leader trims by a retention that has been extended, because its catalog lags.',
    test: 'test/broker/outdated-retention.test.ts',
    edits: [{ file: 'src/node/maintenance.ts', from: 'await levels.catchUpWithCatalog();', to: '' }],
  },
  {
    id: 'streams-deleted-by-stale-limit',
    mistake: 'A leader deletes idle streams by a limit that has been raised, because its catalog lags.',
    test: 'test/broker/outdated-retention.test.ts',
    edits: [
      { file: 'src/features/streams/idle-streams.ts', from: 'caughtUp ??= this.#levels.catchUpWithCatalog();', to: '' },
    ],
  },
  {
    id: 'queues-opened-by-stale-catalog',
    mistake: 'A new leader opens and closes queues before its catalog has caught up.',
    test: 'test/features/queues/lagging-catalog.test.ts',
    edits: [
      {
        file: 'src/features/queues/leader/catalog-check.ts',
        from: 'await this.#context.levels.catchUpWithCatalog();',
        to: '',
      },
    ],
  },
  {
    // A seed would have to lose the source after a trim is copied and before the dead letter of its job is.
    id: 'trim-before-dead-letter',
    mistake: 'A mirror follows a trim before it has copied the dead letters of the trimmed jobs.',
    test: 'test/tools/mirror/trims.test.ts',
    edits: [{ file: 'src/tools/mirror/topic-rounds.ts', from: 'return this.#hasQueues;', to: 'return false;' }],
  },
  {
    // A seed would need a source that cannot list its dead jobs, and lose it while only the dead letters lag.
    id: 'state-before-dead-letter',
    mistake: 'A mirror stores the summary of a queue before it has copied the dead letters of its jobs.',
    test: 'test/releases/lagging-letters.test.ts',
    edits: [{ file: 'src/tools/mirror/round.ts', from: 'isQueueItem(item) && isHolding(visit)', to: 'false' }],
  },
  {
    // Only one seed in thousands changes the catalog while its snapshot is written, and restarts from that snapshot.
    id: 'catalog-frozen-without-copy',
    mistake: 'A snapshot of the catalog includes topics that were created after its index.',
    test: 'test/broker/catalog-snapshot.test.ts',
    edits: [{ file: 'src/machines/catalog/catalog.ts', from: 'topics: [...topics], members', to: 'topics, members' }],
  },
  {
    // Only one seed in thousands crashes a follower between a trim and the cut that it has overtaken.
    id: 'hint-covers-cut-entries',
    mistake: 'The commit hint is stored while the files still hold entries that were cut.',
    test: 'test/storage/hint-during-cut.test.ts',
    edits: [
      {
        file: 'storage/log/group-commit.ts',
        from: 'this.#pendingCut?.index ?? Number.MAX_SAFE_INTEGER',
        to: 'Number.MAX_SAFE_INTEGER',
      },
    ],
  },
  {
    // Seeds rarely compact a replica while its read barrier is raised.
    id: 'compacted-past-barrier',
    mistake: 'Compaction removes a record whose replacement the read barrier hides.',
    test: 'test/partition/read-barrier.test.ts',
    edits: [
      {
        file: 'src/partition/compactor.ts',
        from: 'const { appliedIndex } = this.#reads;',
        to: 'const { appliedIndex } = this.#state;',
      },
    ],
  },
  {
    // No seed lasts as long as a record may wait.
    id: 'quiet-topic-never-compacted',
    mistake: 'A deleted value stays in the active segment of a quiet topic, where no pass reaches it.',
    test: 'test/node/compaction-lag.test.ts',
    edits: [{ file: 'src/node/maintenance.ts', from: 'min(compactionLagMsMax,', to: 'min(Infinity,' }],
  },
  {
    id: 'clean-point-outlives-repair',
    mistake: 'The stored progress of compaction still counts after a peer has supplied an entry.',
    test: 'test/partition/compacted-damage.test.ts',
    edits: [{ file: 'src/partition/state/clean-point.ts', from: 'await disk.remove(this.#path);', to: 'void 0;' }],
  },
  {
    id: 'erased-past-barrier',
    mistake: 'The records of a stream are erased while the read barrier hides its deletion.',
    test: 'test/partition/read-barrier.test.ts',
    edits: [{ file: 'src/partition/partition.ts', from: 'reads: this.reads, streams', to: 'reads: state, streams' }],
  },
  {
    id: 'barrier-at-lagging-commit',
    mistake: 'The read barrier ends at the commit index of a new leader, although that index lags.',
    test: 'test/partition/read-barrier.test.ts',
    edits: [{ file: 'src/partition/partition.ts', from: '(message.commit, message.term)', to: '(message.commit, 0)' }],
  },
  {
    // Simulated readers subscribe again every few seconds.
    id: 'follower-not-woken',
    mistake: 'Of the readers that wait at the tail of a partition, a commit wakes only the first.',
    test: 'test/broker/tail-delivery.test.ts',
    edits: [
      { file: 'src/broker/reads/tail-delivery.ts', from: 'follower of resting.followers)', to: 'follower of [first])' },
    ],
  },
  {
    id: 'shared-read-without-permission',
    mistake: 'A reader at the tail gets a shared read without a check of its permission.',
    test: 'test/broker/tail-delivery.test.ts',
    edits: [{ file: 'src/api/guarded-reader.ts', from: ' || !this.#mayShare()', to: '' }],
  },
  {
    id: 'race-decided-again',
    mistake: 'Each attempt decides a race between an answer and a sleep by itself.',
    edits: [
      { file: 'src/client/queue/waits.ts', from: 'stored?.ends.get(keyOfCall(call)) ?? answeredMs', to: 'answeredMs' },
    ],
    test: 'test/client/queue/branches.test.ts',
  },
  {
    id: 'any-miss-blocks-the-job',
    mistake: 'In `Promise.any()`, a `waitFor()` without an answer makes the job wait although the other one has one.',
    edits: [{ file: 'src/client/queue/attempt.ts', from: 'if (hasLost) return wait;', to: '' }],
    test: 'test/client/queue/branches.test.ts',
  },
  {
    id: 'timer-loses-to-stored-step',
    mistake: 'A timer that has beaten a step loses to the stored result of that step in the next attempt.',
    edits: [{ file: 'src/client/queue/attempt.ts', from: 'await this.#lateCalls.before(position);', to: '' }],
    test: 'test/client/queue/branches.test.ts',
  },
];
