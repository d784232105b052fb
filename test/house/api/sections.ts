/**
 * The sections of the API reference. A section lists its items in reading order. An item is followed by the types that
 * it mentions and by its methods, unless they are listed somewhere themselves, so only new methods of
 * Client, Topic and Admin need an entry.
 */

export interface Section {
  readonly title: string;
  readonly introduction: string;
  /** The name of a function in examples.ts. */
  readonly example?: string;
  /** Names such as `connect`, `Topic` and `Topic.append`, separated by spaces. */
  readonly items: string;
}

export const INTRODUCTION = `# API reference

These pages list the functions, methods, options and types of the JavaScript API, grouped by task. They are generated from
the doc comments, which your editor shows too. If you are new to logdrive, start with the [tutorial](../../tutorial.md).

| Import from | To | Runs in |
| --- | --- | --- |
| \`logdrive/client\` | connect to a cluster; it also exports the client's types | Node.js, browsers |
| \`logdrive\` | run a broker inside your process | Node.js |
| \`logdrive/testing\` | test against a broker with a controllable clock | Node.js |
| \`logdrive/tokens\` | sign tokens for browsers | Node.js |
| \`logdrive/webhook\` | deliver jobs to an HTTP endpoint | Node.js |

A name that ends in \`?\` is optional, \`Ms\` means milliseconds, and \`AtMs\` means milliseconds since the Unix epoch. \`V\` is the
type of a topic's values, and a \`signal\` aborts the call. Failed operations throw a [\`LogError\`](handling-errors.md#logerror).`;

const admin = (methods: string): string => methods.replace(/\w+/g, 'Admin.$&');

export const SECTIONS: readonly Section[] = [
  {
    title: 'Connecting',
    introduction: 'One client serves a whole process. See the [client guide](../../client.md).',
    example: 'connecting',
    items: 'connect Client Client.topic Topic Client.drain Client.close Client.events',
  },
  {
    title: 'Appending records',
    introduction: 'Append single records or batches directly, or use a producer for high throughput.',
    example: 'appending',
    items: 'Topic.append Topic.appendBatch Topic.producer Topic.appendLater',
  },
  {
    title: 'Reading records',
    introduction: 'Subscribe for a continuous read, optionally in a consumer group, or read one page at a time.',
    example: 'reading',
    items:
      'Topic.subscribe SubscribeOptions OnUndecodable Subscription LogRecord GroupSubscribeOptions GroupSubscription Topic.read Topic.tail',
  },
  {
    title: 'Encoding values',
    introduction: 'A codec converts between values and bytes. Pass it to `client.topic()`.',
    items: 'json utf8 bytes Codec SchemaError',
  },
  {
    title: 'Running jobs',
    introduction:
      'A [work queue](../../work-queues.md) delivers each record of a topic to one worker. Jobs can have [steps](../../steps.md).',
    example: 'working',
    items:
      'Client.queue QueueOptions WorkQueue WorkQueue.work Worker WorkQueue.jobs WorkQueue.answer Answered Job Reject Client.work Topic.queue Topic.enqueue NewJobOptions PartlyEnqueued webhook continueTrace',
  },
  {
    title: 'Using streams',
    introduction: 'A [stream](../../streams.md) is the log of one key, with a version for conditional appends.',
    example: 'streaming',
    items: 'Topic.stream',
  },
  {
    title: 'Projecting into a database',
    introduction: 'A [projection](../../event-sourcing.md#the-table) keeps tables in step with a topic.',
    items: 'Topic.project postgres sqlite',
  },
  {
    title: 'Schedules, locks and outboxes',
    introduction:
      'Run code on a [schedule](../../schedules.md), elect one owner with a lock, or append together with a database transaction through an [outbox](../../outbox.md).',
    example: 'coordinating',
    items: 'Client.schedule Client.schedules Client.runSchedule Client.lock Client.outbox',
  },
  {
    title: 'Storing schedules',
    introduction:
      'The cluster appends the runs of a [stored schedule](../../schedules.md#stored-schedules), without any client.',
    items: admin('storeSchedule describeSchedule listSchedules pauseSchedule resumeSchedule deleteSchedule'),
  },
  {
    title: 'Managing topics',
    introduction: 'Administrative methods belong to `client.admin`.',
    items: `Admin ${admin('createTopic ensureTopic listTopics describeTopic deleteTopic setRetention setCompaction setArchive trim setPartitions setReplicas reduceReplicas enableStreams listStreams')}`,
  },
  {
    title: 'Managing queues and delayed records',
    introduction:
      'Create and inspect queues, handle dead jobs, and manage [delayed](../../later.md) and prepared records.',
    example: 'redriving',
    items: admin(
      'ensureQueue setQueue listQueues describeQueue queueThroughput deleteQueue listJobs getJob findJobs runJob redriveQueue dropJobs removeCompletedJobs resolveDeadLetters listLater cancelLater resolveLater listPrepared decidePrepared',
    ),
  },
  {
    title: 'Managing consumer groups',
    introduction: 'A group is created when its first consumer subscribes.',
    items: admin('listGroups describeGroup whenHandled resetGroup savePositions setGroup deleteGroup'),
  },
  {
    title: 'Managing the cluster',
    introduction: 'See [operations](../../operations.md) and [growing a cluster](../../growing.md).',
    items: admin(
      'cluster overview replicaLag canStop addNode removeNode replaceNode drainNode emptyNode listLogEnds acceptLogEnd upgradeCluster planBalance startBalance stopBalance describeBalance moveReplica transferLeader snapshot',
    ),
  },
  {
    title: 'Managing users and tokens',
    introduction: 'See [security](../../security.md).',
    items: `${admin('whoami setUser listUsers deleteUser createToken deleteToken exportUser importUser setIssuer listIssuers deleteIssuer revokeSubject createSession endSession')} tokenMinter`,
  },
  {
    title: 'Embedding and testing',
    introduction: 'Run a broker in your own process, in production or in [tests](../../testing.md).',
    example: 'embedding',
    items: 'createBroker ConfigError testBroker',
  },
  {
    title: 'Handling errors',
    introduction: 'The [error reference](../../errors.md) explains every code.',
    items: 'LogError isErrorCode ERROR_TABLE',
  },
  {
    title: 'Building tools',
    introduction: 'Applications rarely need these low-level parts. Mirrors, backups and custom transports use them.',
    items: `Topic.readBatches Topic.batchAppender ${admin('setMirror promoteTopic run')} connectWith createClient nodePlatform browserPlatform`,
  },
];
