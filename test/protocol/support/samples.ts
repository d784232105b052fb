/** One or more of every kind of message, each field away from its default somewhere. Golden frames are made of them. */
import type {
  Failure,
  Message,
  NodeInfo,
  OperationBody,
  ResponseBody,
  TopicInfo,
} from '../../../src/protocol/index.ts';

export interface Sample {
  readonly name: string;
  readonly channel: number;
  readonly message: Message;
  /** Whether the golden record batch follows. */
  readonly hasBatch?: true;
}

const failure: Failure = {
  code: 'TRIMMED',
  message: 'Offset 3 is below earliest 10.',
  outcome: 'none',
  details: { topic: 'packages', offset: 3, earliest: 10, tail: 20 },
};
const producer = { id: '000102030405060708090a0b0c0d0eff', epoch: 4_294_967_295, sequence: 1_000 };
const node: NodeInfo = {
  id: 'n1',
  url: 'ws://127.0.0.1:4437/v1/ws',
  peerAddress: '127.0.0.1:4438',
  diskUuid: '6f1d2c3b-0000-4000-8000-000000000001',
  version: '0.1.0',
  isUp: true,
  partitionsLed: 2,
  state: 'member',
};
const strangerNode: NodeInfo = {
  id: 'n2',
  url: undefined,
  peerAddress: '127.0.0.1:4448',
  diskUuid: undefined,
  version: undefined,
  isUp: false,
  partitionsLed: 0,
  state: 'unknown',
};
const topic: TopicInfo = {
  name: 'packages',
  id: 7,
  partitions: [
    { partition: 0, leader: 'n1', term: 3, replicas: ['n1', 'n2', 'n3'], earliest: 10, tail: 20, state: 'ok' },
    { partition: 1, leader: undefined, term: 0, replicas: ['n2'], earliest: 0, tail: 0, state: 'damaged' },
  ],
  retention: { maxBytes: 1_073_741_824, maxAgeMs: undefined, maxRecords: undefined },
};

type Result = Extract<ResponseBody, { readonly kind: 'result' }>;

/** In the message that version 0.1.0 has for it. */
function legacy(name: string, fields: object): OperationBody {
  return { kind: 'operation', name, fields: fields as OperationBody['fields'], isLegacy: true };
}

function legacyResult(kind: Result['legacy'], result: object): Result {
  return { kind: 'result', result, legacy: kind };
}

const connection: readonly Omit<Sample, 'channel'>[] = [
  {
    name: 'hello',
    message: {
      kind: 'hello',
      versionMin: 1,
      versionMax: 1,
      clientId: 'c1',
      token: 's3cret',
      agent: 'logdrive/0.1.0',
    },
  },
  {
    name: 'hello, anonymous',
    message: {
      kind: 'hello',
      versionMin: 1,
      versionMax: 2,
      clientId: undefined,
      token: undefined,
      agent: undefined,
    },
  },
  {
    name: 'welcome',
    message: {
      kind: 'welcome',
      version: 1,
      nodeId: 'n1',
      clusterId: 'c-1',
      serverVersion: '0.1.0',
      recordBytesMax: 1_048_576,
      batchBytesMax: 4_194_304,
      frameBytesMax: 4_259_904,
      heartbeatMs: 15_000,
      inflightBytesMax: 33_554_432,
      nodes: [node, strangerNode],
      featureLevel: 0,
    },
  },
  {
    name: 'append by name',
    hasBatch: true,
    message: {
      kind: 'append',
      requestId: 1,
      topic: { name: 'packages' },
      partition: 0,
      producer,
      redirect: false,
      timeoutMs: undefined,
    },
  },
  {
    name: 'append by id',
    hasBatch: true,
    message: {
      kind: 'append',
      requestId: Number.MAX_SAFE_INTEGER,
      topic: { id: 7 },
      partition: 255,
      producer: undefined,
      redirect: true,
      timeoutMs: 2_500,
    },
  },
  {
    name: 'ack',
    message: {
      kind: 'ack',
      requestId: 1,
      topicId: 7,
      partition: 0,
      baseOffset: 0,
      recordCount: 3,
      term: 2,
      appendTimeMs: 1_700_000_000_400,
      duplicate: false,
    },
  },
  {
    name: 'ack of a forgotten duplicate',
    message: {
      kind: 'ack',
      requestId: 2,
      topicId: 7,
      partition: 1,
      baseOffset: undefined,
      recordCount: 3,
      term: 2,
      appendTimeMs: 1_700_000_000_400,
      duplicate: true,
    },
  },
  {
    name: 'ack of a batch that was known in part',
    message: {
      kind: 'ack',
      requestId: 3,
      topicId: 7,
      partition: 1,
      baseOffset: undefined,
      recordCount: 3,
      term: 2,
      appendTimeMs: 1_700_000_000_400,
      duplicate: false,
      partly: { knownCount: 2, newOffset: 40 },
    },
  },
  { name: 'nack', message: { kind: 'nack', requestId: 9, failure } },
  { name: 'ping', message: { kind: 'ping', nonce: 77 } },
  { name: 'pong', message: { kind: 'pong', nonce: 77 } },
  {
    name: 'goaway',
    message: { kind: 'goaway', reason: 'draining', reconnectAfterMs: 250, preferred: 'ws://127.0.0.1:4447/v1/ws' },
  },
  { name: 'error', message: { kind: 'error', failure: { ...failure, code: 'INVALID', details: {} } } },
  {
    name: 'request describe-topic',
    message: { kind: 'request', requestId: 3, body: legacy('describeTopic', { topic: 'packages' }) },
  },
  { name: 'request list-topics', message: { kind: 'request', requestId: 4, body: legacy('listTopics', {}) } },
  {
    name: 'request create-topic',
    message: {
      kind: 'request',
      requestId: 5,
      body: legacy('createTopic', {
        name: 'packages',
        partitions: 2,
        replicas: 3,
        retention: { maxBytes: undefined, maxAgeMs: 60_000, maxRecords: undefined },
      }),
    },
  },
  {
    name: 'request create-topic, defaults',
    message: {
      kind: 'request',
      requestId: 6,
      body: legacy('createTopic', {
        name: 'packages',
        partitions: 1,
        replicas: undefined,
        retention: { maxBytes: undefined, maxAgeMs: undefined, maxRecords: undefined },
      }),
    },
  },
  {
    name: 'request delete-topic',
    message: { kind: 'request', requestId: 7, body: legacy('deleteTopic', { topic: 'packages' }) },
  },
  { name: 'request cluster', message: { kind: 'request', requestId: 8, body: legacy('cluster', {}) } },
  {
    name: 'request read',
    message: {
      kind: 'request',
      requestId: 9,
      body: {
        kind: 'read',
        topic: { name: 'packages' },
        partition: 1,
        start: { kind: 'timestamp', timestampMs: 1_700_000_000_000 },
        bytesMax: 65_536,
        waitMs: 500,
        level: 'any',
      },
    },
  },
  {
    name: 'request tail',
    message: {
      kind: 'request',
      requestId: 10,
      body: { kind: 'tail', topic: { id: 7 }, partition: 1, level: 'linearizable' },
    },
  },
  {
    name: 'request tail with a token',
    message: {
      kind: 'request',
      requestId: 13,
      body: {
        kind: 'tail',
        topic: { id: 7 },
        partition: 1,
        level: 'atLeast',
        token: { topicId: 7, partition: 1, offset: 300, term: 3 },
      },
    },
  },
  {
    name: 'request transfer-leader',
    message: {
      kind: 'request',
      requestId: 11,
      body: legacy('transferLeader', { topic: 'packages', partition: 1, to: 'n2' }),
    },
  },
  {
    name: 'request trim',
    message: { kind: 'request', requestId: 12, body: legacy('trim', { topic: 'packages', partition: 1, before: 15 }) },
  },
  {
    name: 'request take-snapshot',
    message: { kind: 'request', requestId: 13, body: legacy('takeSnapshot', { topic: 'packages', partition: 1 }) },
  },
  {
    name: 'request add-node',
    message: { kind: 'request', requestId: 14, body: legacy('addNode', { id: 'n4', peerAddress: '127.0.0.1:4468' }) },
  },
  {
    name: 'request remove-node',
    message: { kind: 'request', requestId: 15, body: legacy('removeNode', { node: 'n4' }) },
  },
  {
    name: 'request replace-node',
    message: {
      kind: 'request',
      requestId: 16,
      body: legacy('replaceNode', { node: 'n3', by: 'n4', peerAddress: '127.0.0.1:4468' }),
    },
  },
  {
    name: 'request drain-node',
    message: { kind: 'request', requestId: 17, body: legacy('drainNode', { node: 'n3', drained: true }) },
  },
  {
    name: 'request set-replicas',
    message: { kind: 'request', requestId: 18, body: legacy('setReplicas', { topic: 'packages', replicas: 3 }) },
  },
  {
    name: 'request set-retention',
    message: {
      kind: 'request',
      requestId: 19,
      body: legacy('setRetention', { topic: 'packages', maxAgeMs: 604_800_000 }),
    },
  },
  { name: 'response failure', message: { kind: 'response', requestId: 3, body: { kind: 'failure', failure } } },
  { name: 'response topic', message: { kind: 'response', requestId: 3, body: legacyResult('topic', topic) } },
  {
    name: 'response topics',
    message: { kind: 'response', requestId: 4, body: legacyResult('topics', { topics: [topic, { ...topic, id: 8 }] }) },
  },
  {
    name: 'response no topics',
    message: { kind: 'response', requestId: 4, body: legacyResult('topics', { topics: [] }) },
  },
  { name: 'response done', message: { kind: 'response', requestId: 7, body: legacyResult('done', {}) } },
  {
    name: 'response cluster',
    message: {
      kind: 'response',
      requestId: 8,
      body: legacyResult('cluster', {
        clusterId: 'c-1',
        nodeId: 'n1',
        nodes: [node, strangerNode],
        catalogLeader: 'n1',
      }),
    },
  },
  {
    name: 'response read',
    hasBatch: true,
    message: {
      kind: 'response',
      requestId: 9,
      body: {
        kind: 'read',
        fromOffset: 0,
        nextOffset: 3,
        compacted: false,
        earliest: 0,
        tail: 3,
        level: 'any',
        node: 'n2',
        appliedOffset: 3,
        term: 2,
        topicId: 7,
      },
    },
  },
  {
    name: 'response tail',
    message: {
      kind: 'response',
      requestId: 10,
      body: {
        kind: 'tail',
        topicId: 7,
        earliest: 10,
        tail: 20,
        node: 'n1',
        term: 3,
        appliedOffset: 20,
        level: 'linearizable',
      },
    },
  },
  {
    name: 'response snapshot',
    message: { kind: 'response', requestId: 13, body: legacyResult('snapshot', { index: 41, nextOffset: 20 }) },
  },
];

const subscription: readonly Omit<Sample, 'channel'>[] = [
  {
    name: 'subscribe from an offset',
    message: {
      kind: 'subscribe',
      topic: { name: 'packages' },
      partition: 0,
      start: { kind: 'offset', offset: 0 },
      creditBytes: 4_194_304,
      level: 'any',
    },
  },
  {
    name: 'subscribe from the last records',
    message: {
      kind: 'subscribe',
      topic: { id: 7 },
      partition: 1,
      start: { kind: 'last', count: 10 },
      creditBytes: 0,
      level: 'any',
    },
  },
  {
    name: 'subscribe from earliest',
    message: {
      kind: 'subscribe',
      topic: { id: 7 },
      partition: 1,
      start: { kind: 'earliest' },
      creditBytes: 1,
      level: 'any',
    },
  },
  {
    name: 'subscribe from latest',
    message: {
      kind: 'subscribe',
      topic: { id: 7 },
      partition: 1,
      start: { kind: 'latest' },
      creditBytes: 1,
      level: 'any',
    },
  },
  {
    name: 'data',
    hasBatch: true,
    message: { kind: 'data', fromOffset: 0, nextOffset: 3, tail: 3, compacted: false, filtered: false },
  },
  {
    name: 'data with holes',
    hasBatch: true,
    message: { kind: 'data', fromOffset: 1, nextOffset: 9, tail: 20, compacted: true, filtered: true },
  },
  { name: 'credit', message: { kind: 'credit', bytes: 171 } },
  {
    name: 'position',
    message: {
      kind: 'position',
      offset: 3,
      tail: 3,
      earliest: 0,
      caughtUp: true,
      topicId: 7,
      node: 'n3',
      level: 'any',
      appliedOffset: 3,
      term: 2,
    },
  },
  { name: 'unsubscribe', message: { kind: 'unsubscribe' } },
  { name: 'end, asked for', message: { kind: 'end', failure: undefined, nextOffset: 3 } },
  { name: 'end, failed', message: { kind: 'end', failure, nextOffset: 3 } },
  { name: 'error of a subscription', message: { kind: 'error', failure } },
];

/** What version 0.1.0 does not have. */
const later: readonly Omit<Sample, 'channel'>[] = [
  {
    name: 'welcome of a node that takes operations by name',
    message: {
      kind: 'welcome',
      version: 1,
      nodeId: 'n1',
      clusterId: undefined,
      serverVersion: '0.2.0',
      recordBytesMax: 0,
      batchBytesMax: 0,
      frameBytesMax: 0,
      heartbeatMs: 0,
      inflightBytesMax: 0,
      nodes: [],
      featureLevel: 1,
    },
  },
  {
    name: 'request operation',
    message: {
      kind: 'request',
      requestId: 20,
      body: { kind: 'operation', name: 'setReplicas', fields: { topic: 'packages', replicas: 3 }, isLegacy: false },
    },
  },
  {
    name: 'response result',
    message: {
      kind: 'response',
      requestId: 20,
      body: { kind: 'result', result: { topic: 'packages', replicas: 3 }, legacy: undefined },
    },
  },
  {
    name: 'welcome with a token that expires',
    message: {
      kind: 'welcome',
      version: 1,
      nodeId: 'n1',
      clusterId: undefined,
      serverVersion: '0.3.0',
      recordBytesMax: 0,
      batchBytesMax: 0,
      frameBytesMax: 0,
      heartbeatMs: 0,
      inflightBytesMax: 0,
      nodes: [],
      featureLevel: 4,
      tokenMs: 7_776_000_000,
    },
  },
  {
    name: 'request authenticate',
    message: { kind: 'request', requestId: 21, body: { kind: 'authenticate', token: 's3cret' } },
  },
  {
    name: 'response authenticated',
    message: { kind: 'response', requestId: 21, body: { kind: 'authenticated', tokenMs: 900_000 } },
  },
  {
    name: 'ack above a quota',
    message: {
      kind: 'ack',
      requestId: 4,
      topicId: 7,
      partition: 1,
      baseOffset: 42,
      recordCount: 1,
      term: 2,
      appendTimeMs: 1_700_000_000_400,
      duplicate: false,
      throttleMs: 250,
    },
  },
  {
    name: 'response above a quota',
    message: {
      kind: 'response',
      requestId: 22,
      body: { kind: 'result', result: {}, legacy: undefined },
      throttleMs: 250,
    },
  },
  {
    name: 'request take of a worker with a name, which postpones a job',
    message: {
      kind: 'request',
      requestId: 23,
      body: {
        kind: 'take',
        topic: { id: 7 },
        partition: 1,
        queue: 'mails',
        worker: producer.id,
        held: [],
        settle: [{ first: 8, last: 8, grant: 90, how: 'return', delayMs: 60_000 }],
        recordsMax: 12,
        bytesMax: 1_048_576,
        waitMs: 0,
        isLeaving: false,
        ahead: 2,
        workerName: 'host-3',
      },
    },
  },
  {
    name: 'append later',
    message: {
      kind: 'appendLater',
      requestId: 23,
      topic: { id: 7 },
      partition: 1,
      producer: { id: '000102030405060708090a0b0c0d0e0f', epoch: 1, sequence: 2 },
      timeoutMs: 5_000,
      delayMs: 60_000,
      atMs: undefined,
    },
    hasBatch: true,
  },
  {
    name: 'append at a time',
    message: {
      kind: 'appendLater',
      requestId: 24,
      topic: { name: 'orders' },
      partition: 0,
      producer: undefined,
      timeoutMs: undefined,
      delayMs: 0,
      atMs: 1_800_000_000_000,
    },
    hasBatch: true,
  },
  {
    name: 'ack of records for later',
    message: {
      kind: 'ack',
      requestId: 24,
      topicId: 7,
      partition: 0,
      baseOffset: 1_042,
      recordCount: 1,
      term: 2,
      appendTimeMs: 1_700_000_000_400,
      duplicate: false,
      dueMs: 1_800_000_000_000,
    },
  },
  {
    name: 'append of a mirror',
    message: {
      kind: 'append',
      requestId: 25,
      topic: { id: 7 },
      partition: 0,
      producer: { id: '000102030405060708090a0b0c0d0e0f', epoch: 0, sequence: 2 },
      redirect: false,
      timeoutMs: 5_000,
      isAnywhere: true,
      mirrorEpoch: 3,
    },
    hasBatch: true,
  },
  {
    name: 'append of a named job',
    message: {
      kind: 'append',
      requestId: 26,
      topic: { id: 7 },
      partition: 0,
      producer: undefined,
      redirect: false,
      timeoutMs: 5_000,
      job: { name: 'order-7', afterMs: 60_000, replace: true },
    },
    hasBatch: true,
  },
  {
    name: 'ack of a job',
    message: {
      kind: 'ack',
      requestId: 26,
      topicId: 7,
      partition: 0,
      baseOffset: 1_042,
      recordCount: 1,
      term: 2,
      appendTimeMs: 1_700_000_000_400,
      duplicate: false,
      jobId: '7-0-1042',
    },
  },
  {
    name: 'take with progress and a result',
    message: {
      kind: 'request',
      requestId: 26,
      body: {
        kind: 'take',
        topic: { id: 7 },
        partition: 0,
        queue: 'send',
        worker: '000102030405060708090a0b0c0d0e0f',
        held: [],
        settle: [],
        recordsMax: 1,
        bytesMax: 1,
        waitMs: 0,
        isLeaving: false,
        reports: [{ offset: 3, grant: 9, progress: '0.5', result: '"sent"' }],
      },
    },
  },
  {
    name: 'taken from a queue with history',
    message: {
      kind: 'response',
      requestId: 26,
      body: { kind: 'taken', taken: [], notHeld: [], holdMs: 1_000, topicId: 7, hasHistory: true },
    },
  },
  {
    name: 'read at a cursor',
    message: {
      kind: 'request',
      requestId: 27,
      body: {
        kind: 'read',
        topic: { id: 7 },
        partition: 0,
        start: { kind: 'offset', offset: 1043 },
        bytesMax: 1,
        waitMs: 0,
        level: 'any',
        seen: { lineage: '9f2c41d0-7', term: 3 },
      },
    },
  },
  {
    name: 'take with a stuck handler',
    message: {
      kind: 'request',
      requestId: 28,
      body: {
        kind: 'take',
        topic: { id: 7 },
        partition: 0,
        queue: 'mails',
        worker: producer.id,
        held: [],
        settle: [],
        recordsMax: 0,
        bytesMax: 1,
        waitMs: 0,
        isLeaving: false,
        stuck: [{ first: 3, last: 3, grant: 9 }],
      },
    },
  },
  {
    name: 'taken after a lost lease',
    message: {
      kind: 'response',
      requestId: 28,
      body: {
        kind: 'taken',
        taken: [{ first: 3, last: 4, grant: 12, deliveries: 2 }],
        notHeld: [],
        holdMs: 1_000,
        topicId: 7,
        stalled: [{ first: 3, last: 3, grant: 12 }],
      },
    },
  },
  {
    name: 'taken with advice on prefetching',
    message: {
      kind: 'response',
      requestId: 29,
      body: { kind: 'taken', taken: [], notHeld: [], holdMs: 1_000, topicId: 7, mayLead: true, needsHandler: true },
    },
  },
  {
    name: 'taken with prefetched jobs',
    message: {
      kind: 'response',
      requestId: 30,
      body: { kind: 'taken', taken: [], notHeld: [], holdMs: 1_000, topicId: 7, prefetched: 2 },
    },
  },
  {
    name: 'taken with last attempts',
    message: {
      kind: 'response',
      requestId: 31,
      body: {
        kind: 'taken',
        taken: [],
        notHeld: [],
        holdMs: 1_000,
        topicId: 7,
        marksLast: true,
        lastAttempts: [{ first: 3, last: 4, grant: 12 }],
        lastAttemptsOfStep: [{ first: 5, last: 5, grant: 12 }],
      },
    },
  },
  { name: 'hello of a browser', message: { kind: 'hello', versionMin: 1, versionMax: 1, isPaced: true } },
  { name: 'part', message: { kind: 'part', isLast: true }, hasBatch: true },
  {
    name: 'manual take',
    message: {
      kind: 'request',
      requestId: 32,
      body: {
        kind: 'take',
        topic: { id: 7 },
        partition: 0,
        queue: 'mail',
        worker: 'ab'.repeat(16),
        held: [],
        settle: [{ first: 3, last: 4, grant: 12, how: 'ack', discards: true, freesName: true }],
        recordsMax: 1,
        bytesMax: 1_024,
        waitMs: 0,
        isLeaving: false,
        isManual: true,
      },
    },
  },
  {
    name: 'taken manually',
    message: {
      kind: 'response',
      requestId: 32,
      body: {
        kind: 'taken',
        taken: [{ first: 5, last: 5, grant: 14, deliveries: 4, failures: 2, crashes: 1, isRedriven: true }],
        notHeld: [],
        holdMs: 1_000,
        topicId: 7,
        isManual: true,
      },
    },
  },
  {
    name: 'hello of a client that takes advice',
    message: { kind: 'hello', versionMin: 1, versionMax: 1, takesAdvice: true },
  },
  {
    name: 'advisory goaway',
    message: { kind: 'goaway', reason: 'unready', reconnectAfterMs: 0, preferred: undefined, isAdvisory: true },
  },
  {
    name: 'welcome of an unready node',
    message: {
      kind: 'welcome',
      version: 1,
      nodeId: 'n1',
      clusterId: undefined,
      serverVersion: '0.8.0',
      recordBytesMax: 0,
      batchBytesMax: 0,
      frameBytesMax: 0,
      heartbeatMs: 0,
      inflightBytesMax: 0,
      nodes: [],
      featureLevel: 13,
      isUnready: true,
    },
  },
  {
    name: 'append with the partition count of its keys',
    message: {
      kind: 'append',
      requestId: 40,
      topic: { id: 7 },
      partition: 2,
      producer: undefined,
      redirect: false,
      timeoutMs: 5_000,
      isJobList: true,
      placedBy: 4,
    },
    hasBatch: true,
  },
];

export const SAMPLES: readonly Sample[] = [
  ...connection.map((sample): Sample => ({ ...sample, channel: 0 })),
  ...subscription.map((sample, at): Sample => ({ ...sample, channel: at === 0 ? 1 : 0xffff_fff0 + at })),
  ...later.map((sample): Sample => ({ ...sample, channel: 0 })),
  {
    name: 'first position, with the partition count',
    channel: 1,
    message: {
      kind: 'position',
      offset: 3,
      tail: 3,
      earliest: 0,
      caughtUp: true,
      topicId: 7,
      node: 'n3',
      level: 'any',
      appliedOffset: 3,
      term: 2,
      partitions: 4,
    },
  },
];
