/** The endpoints of the HTTP API: the rows of the table of operations, and the routes that have forms of their own. */
import { DESCRIPTIONS } from '../../../src/protocol/descriptions.ts';
import * as protocol from '../../../src/protocol/index.ts';
import { IGNORED_PARAMETERS } from '../../../src/server/http/ignored-parameters.ts';
import { isBodyOptional } from '../../../src/server/http/operations.ts';
import { INTEGER, nullable, optional, type Schema, type Schemas } from './schemas.ts';

/** Schemas by media type. */
export type Content = Readonly<Record<string, Schema>>;

export interface Parameter {
  readonly name: string;
  readonly in: 'path' | 'query' | 'header';
  readonly required?: boolean;
  readonly deprecated?: boolean;
  readonly description?: string;
  readonly schema: Schema;
}

export interface Endpoint {
  readonly name: string;
  /** Method and path, as in the table of operations. */
  readonly http: string;
  readonly tag: string;
  readonly summary: string;
  readonly remark?: string;
  /** Absent if the endpoint needs no token. */
  readonly permission?: protocol.Permission;
  readonly parameters?: readonly Parameter[];
  readonly body?: Content | undefined;
  readonly isBodyOptional?: boolean;
  readonly responses: Readonly<Record<number, Content>>;
}

const TABLES = {
  topics: { ...protocol.TOPIC_OPERATIONS, ...protocol.CURSOR_OPERATIONS },
  nodes: { ...protocol.NODE_OPERATIONS, ...protocol.REPLICA_OPERATIONS },
  balance: protocol.BALANCE_OPERATIONS,
  groups: protocol.GROUP_OPERATIONS,
  queues: protocol.QUEUE_OPERATIONS,
  streams: protocol.STREAM_OPERATIONS,
  later: protocol.LATER_OPERATIONS,
  outboxes: protocol.OUTBOX_OPERATIONS,
  transactions: protocol.TRANSACTION_OPERATIONS,
  schedules: protocol.SCHEDULE_OPERATIONS,
  access: protocol.ACCESS_OPERATIONS,
};

const EFFECTS = {
  none: 'It changes nothing.',
  idempotent: 'It is idempotent.',
  once: 'Retry it only after an error with the outcome `none`.',
};

const TEXT = { type: 'string' };
const FLAG = { type: 'boolean' };
const ONLY_TRUE = { ...FLAG, enum: [true] };
const NUMBER = { ...INTEGER, minimum: 0 };
const COUNT = { ...INTEGER, minimum: 1 };
const RATE = { type: 'number', format: 'double', minimum: protocol.RATE_MIN };
const RAW = { 'application/octet-stream': { type: 'string', format: 'binary' } };
const NDJSON = { 'application/x-ndjson': TEXT };
const PLAIN = { 'text/plain': TEXT };

const json = (schema: Schema): Content => ({ 'application/json': schema });
const choice = (...values: string[]): Schema => ({ ...TEXT, enum: values });
const path = (name: string, schema: Schema = TEXT): Parameter => ({ name, in: 'path', required: true, schema });
const query = (name: string, schema: Schema, description: string): Parameter => ({
  name,
  in: 'query',
  description,
  schema,
});
const header = (name: string, schema: Schema, description: string): Parameter => ({
  name,
  in: 'header',
  description,
  schema,
});

const PRODUCER = [
  header('Producer-Id', TEXT, 'Identifies an idempotent producer. The three headers make a request safe to retry.'),
  header('Producer-Epoch', NUMBER, '0 at first. A higher epoch fences lower ones, and restarts at sequence 0.'),
  header(
    'Producer-Seq',
    NUMBER,
    'The number of earlier records in this partition, or of earlier requests to this stream.',
  ),
];
/** The type of the parameter stays a number, because programs pass one to generated clients. */
const ANY_PARTITION =
  'Without the producer headers, the node also accepts `any`, and then picks a random partition instead of 0.';
const FROM = query('from', TEXT, 'A saved `cursor`, `earliest` or `latest`. It excludes the other starts.');
const PAGING = [
  query('limit', COUNT, `The number of records, capped at ${protocol.READ_RECORDS_MAX}.`),
  query('waitMs', NUMBER, `How long to wait for a record at the tail, at most ${protocol.WAIT_MS_MAX}.`),
  header('Last-Event-ID', TEXT, 'Resumes server-sent events after this event.'),
];
const IGNORED = 'Has no effect.';
const IF_MATCH = header('If-Match', TEXT, 'The etag that the stream must have, in double quotes.');
const TIME = 'ms or seconds since 1970, or a date such as 2026-12-01T08:00Z';
/** Responses list only JSON, because a generated client may accept every listed type and then decode it as JSON. */
const FOLLOWING =
  'Send `Accept: text/event-stream`, without limits or `waitMs`, to follow the records live. A reconnect after the end gets 204.';

/** A released operation cannot list a later parameter, because generated Java clients pass all of them by position. */
const LATER_PARAMETERS: readonly string[] = ['exportParcels.batchFrom', 'findJobs.name', 'listStreams.prefix'];

export function endpointsOf(schemas: Schemas): readonly Endpoint[] {
  const operations = Object.entries(TABLES).flatMap(([tag, table]) =>
    Object.keys(table).map((name) => operationOf(name as protocol.OperationName, tag, schemas)),
  );
  return [...recordEndpoints(schemas), ...operations, ...nodeEndpoints(schemas)];
}

function operationOf(name: protocol.OperationName, tag: string, { requests, results }: Schemas): Endpoint {
  const { http, status, effect, permission, fields } = protocol.OPERATIONS[name];
  const types: Record<string, Schema> = {
    ...requests,
    number: NUMBER,
    // The field also takes an etag, but generated clients pass a number.
    version: NUMBER,
    count: COUNT,
    bound: nullable(COUNT),
    rate: RATE,
    rateOrNone: nullable(RATE),
  };
  // The table has general types for these fields, and their operations check the rest.
  const narrowed: Record<string, Schema> = {
    'prepare.records': requests.preparedRecords,
    'commitBatch.records': requests.preparedRecords,
    'decide.verdict': choice(...protocol.VERDICTS),
    'createQueue.from': choice('earliest', 'latest'),
    'listJobs.state': choice(...protocol.JOB_STATES, 'finished', 'completed'),
    'dropJobs.state': choice(...protocol.JOB_STATES),
  };
  const parameters: Parameter[] = [];
  const properties: Record<string, Schema> = {};
  for (const [field, type] of Object.entries(fields)) {
    // This field describes the payload of a WebSocket request.
    if (name === 'commitBatch' && field === 'outputs') continue;
    if (LATER_PARAMETERS.includes(`${name}.${field}`)) continue;
    const schema = narrowed[`${name}.${field}`] ?? types[type.replace('?', '')]!;
    if (http.split('/').includes(`:${field}`)) parameters.push(path(field, schema));
    else if (http.startsWith('GET '))
      parameters.push({ name: field, in: 'query', required: !type.endsWith('?'), schema });
    else properties[field] = type.endsWith('?') ? optional(schema) : schema;
  }
  parameters.push(...ignoredParametersOf(name));
  const required = Object.keys(properties).filter((field) => !fields[field]!.endsWith('?'));
  const body = { type: 'object', ...(required.length > 0 && { required }), properties, additionalProperties: false };
  return {
    name,
    http,
    tag,
    summary: DESCRIPTIONS[name],
    remark: name === 'prepare' ? 'It is idempotent if it has an `id`.' : EFFECTS[effect],
    permission,
    parameters,
    body: Object.keys(properties).length === 0 ? undefined : json(body),
    isBodyOptional: isBodyOptional(name),
    responses: { [status]: status === 204 ? {} : json(results[name]) },
  };
}

/** Generated Java clients take parameters by position, so an operation can neither drop one nor list a later one. */
function ignoredParametersOf(name: keyof typeof IGNORED_PARAMETERS): Parameter[] {
  return (IGNORED_PARAMETERS[name] ?? [])
    .filter((parameter) => !['settings', 'archive'].includes(parameter))
    .map((parameter) => ({ ...query(parameter, FLAG, IGNORED), deprecated: true }));
}

function recordEndpoints({ requests, responses }: Schemas): readonly Endpoint[] {
  const records = { ...json(requests.records), ...RAW };
  return [
    {
      name: 'appendRecords',
      http: 'POST /v1/topics/:topic/records',
      tag: 'records',
      summary: 'Append records, now or after a delay.',
      remark:
        'A raw body is one record, and NDJSON has one on each line. Delayed records get the status 202, with `id` and `dueMs` instead of offsets.',
      permission: 'append',
      parameters: [
        path('topic'),
        query(
          'partition',
          NUMBER,
          `Default: the partition of each key, or 0 without a key or with the producer headers. ${ANY_PARTITION}`,
        ),
        query('deliverAfterMs', NUMBER, 'Delays the records by this time.'),
        query('deliverAtMs', TEXT, `Delays the records until this time: ${TIME}.`),
        ...PRODUCER,
      ],
      body: { ...records, ...NDJSON },
      responses: { 200: json(responses.appended), 202: json(responses.appended) },
    },
    {
      name: 'readRecords',
      http: 'GET /v1/topics/:topic/records',
      tag: 'records',
      summary: 'Read a page of records from a partition.',
      remark: `${FOLLOWING} With \`Accept: application/x-ndjson\`, each record is a line.`,
      permission: 'read',
      parameters: [
        path('topic'),
        query('partition', NUMBER, 'A page needs it if the topic has several partitions. Events cover all by default.'),
        query('offset', TEXT, 'A number, `earliest` (default) or `latest`.'),
        query('timestamp', TEXT, `Starts at the first record appended at or after this time: ${TIME}.`),
        query('last', NUMBER, 'Starts this many records before the tail.'),
        query('until', TEXT, 'Reads only records appended before this time.'),
        query('maxBytes', NUMBER, 'The approximate size of the page. At least one batch is returned.'),
        query(
          'level',
          choice('any', 'atLeast', 'linearizable', 'lease'),
          'Default: `linearizable`, or `any` for events.',
        ),
        query('token', TEXT, 'The token of an append or a read that this read must see.'),
        ...PAGING,
        FROM,
      ],
      responses: { 200: json(responses.page) },
    },
    {
      name: 'enqueueJob',
      http: 'POST /v1/topics/:topic/jobs',
      tag: 'queues',
      summary: 'Enqueue one job, or a list of jobs.',
      remark:
        'One job has its options in the query, and the response has `id` and `isNew`. In a list, each job has its own options, and the response has `jobs`. It is safe to retry with the producer headers, or with `name` and without `replace`.',
      permission: 'append',
      parameters: [
        path('topic'),
        query('name', TEXT, 'The name of the job, which prevents duplicates.'),
        query('keepNameMs', NUMBER, 'How long the name stays taken after the job has ended.'),
        query('afterMs', NUMBER, 'The delay of the job.'),
        query('at', NUMBER, 'The earliest start in ms since the epoch, instead of `afterMs`.'),
        query('priority', NUMBER, 'From 0 to 31. Higher priorities start first.'),
        query('maxDeliveries', NUMBER, 'Overrides the setting of the queue.'),
        query('backoffMs', TEXT, 'Overrides the setting of the queue: delays with commas between them.'),
        query('replace', FLAG, 'Replaces the job that has this name.'),
        query('partition', NUMBER, `Default: the partition of the key, or else of the name. ${ANY_PARTITION}`),
        ...PRODUCER,
      ],
      body: { ...json(requests.jobs), ...RAW },
      responses: { 200: json(responses.enqueued) },
    },
    {
      name: 'takeJobs',
      http: 'POST /v1/topics/:topic/queues/:queue/take',
      tag: 'queues',
      summary: 'Take jobs, renew their leases, and settle them.',
      remark: EFFECTS.idempotent,
      permission: 'work',
      parameters: [path('topic'), path('queue'), ...ignoredParametersOf('takeJobs')],
      body: json(requests.take),
      responses: { 200: json(responses.taken) },
    },
    {
      name: 'appendToStream',
      http: 'POST /v1/topics/:topic/streams/:stream',
      tag: 'streams',
      summary: 'Append records without keys to a stream.',
      permission: 'append',
      parameters: [
        path('topic'),
        path('stream'),
        query('close', ONLY_TRUE, 'Closes the stream after these records.'),
        query('idempotent', ONLY_TRUE, 'Refuses the request if it lacks the producer headers.'),
        IF_MATCH,
        header('If-None-Match', TEXT, '`*` appends only to a new stream.'),
        ...PRODUCER,
      ],
      body: records,
      responses: { 200: json(responses.streamAppended) },
    },
    {
      name: 'readStream',
      http: 'GET /v1/topics/:topic/streams/:stream',
      tag: 'streams',
      summary: 'Read a page of records from a stream.',
      remark: `${FOLLOWING} The parameter \`last\` starts at the last so many records, optionally below \`before\`.`,
      permission: 'read',
      parameters: [
        path('topic'),
        path('stream'),
        query('after', NUMBER, 'Starts after this offset.'),
        ...PAGING,
        IF_MATCH,
        FROM,
      ],
      responses: { 200: json(responses.streamPage) },
    },
    {
      name: 'foldStream',
      http: 'GET /v1/topics/:topic/streams/:stream/fold',
      tag: 'streams',
      summary: 'Read a page of the records that make up the state of a stream, optionally after a snapshot.',
      permission: 'read',
      parameters: [
        path('topic'),
        path('stream'),
        query('from', TEXT, 'The `cursor` of an earlier fold, whose state the caller has kept.'),
        query(
          'complete',
          { type: 'boolean' },
          'With false, the fold accepts a stream that was trimmed or may have lost records.',
        ),
        query('next', TEXT, 'The `next` of the previous page. It excludes the other parameters.'),
      ],
      responses: { 200: json(responses.foldPage) },
    },
  ];
}

function nodeEndpoints({ responses }: Schemas): readonly Endpoint[] {
  const get = (name: string, summary: string, content: Content): Endpoint => ({
    name,
    http: `GET /${name}`,
    tag: 'health',
    summary,
    responses: { 200: content },
  });
  return [
    get('livez', 'Check that the process responds.', PLAIN),
    get('startupz', 'Check that recovery is complete.', PLAIN),
    get('readyz', 'Check that the node can serve requests.', PLAIN),
    { ...get('metrics', 'Get the metrics in the format of Prometheus.', PLAIN), permission: 'monitor' },
    get('version', 'Get the versions and the id of the node.', json(responses.version)),
  ];
}
