/** POST /v1/topics/{t}/jobs: the body is one record, in the forms that the route of records accepts. */
import { checkNames, LogError, type NewRecord } from '../../protocol/index.ts';
import { type AppendDependencies, appendBatch, checkRecord, encode, partitioner, recordsOfJson } from './append.ts';
import { expectUtf8Names, type HttpRequest } from './exchange.ts';
import { expectNoVersion } from './preconditions.ts';
import { numberOf, producerOf } from './values.ts';

export interface EnqueuedJob {
  /** Null for a repeated request of a producer that is so old that its offset is not remembered. */
  readonly id: string | null;
  readonly isNew: boolean;
}

export async function enqueueJob(world: AppendDependencies, request: HttpRequest): Promise<EnqueuedJob> {
  const { method, headers, query, params } = request;
  expectNoVersion(method, headers);
  checkNames(query, ['name', 'afterMs', 'replace', 'partition'], 'parameter');
  expectUtf8Names(request);
  const { name, replace = 'false' } = query;
  if (name !== undefined && typeof name !== 'string') throw new LogError('INVALID', 'a job has one name');
  if (replace !== 'true' && replace !== 'false') throw new LogError('INVALID', 'replace is true or false');
  const job = { name, afterMs: numberOf(query.afterMs, 'afterMs', 0), replace: replace === 'true' };
  const record = recordOf(request);
  checkRecord(world, record);
  const target = {
    topic: params.topic as string,
    partition: query.partition === undefined ? undefined : numberOf(query.partition, 'partition', 0),
    producer: producerOf(headers),
    redirect: false,
  };
  const partition = (await partitioner(world, target))(
    name === undefined ? record : { ...record, key: Buffer.from(name) },
  );
  try {
    const batch = encode(world, [record]);
    const { jobId } = await appendBatch(world, { ...target, topic: { name: target.topic }, partition, batch, job });
    return { id: jobId ?? null, isNew: true };
  } catch (error) {
    if (!LogError.is(error) || error.details.job === undefined) throw error;
    return { id: error.details.job, isNew: false };
  }
}

function recordOf({ mediaType, body }: HttpRequest): NewRecord {
  const bytes = (body as Buffer | undefined) ?? Buffer.alloc(0);
  const records = mediaType === 'application/json' ? recordsOfJson(bytes) : [{ value: bytes }];
  if (records.length === 1 && mediaType !== 'application/x-ndjson') return records[0]!;
  throw new LogError('INVALID', 'a request enqueues one job: send its value, or JSON with one record');
}
