/** Lets the runs of stored schedules pass the guard of their author, like the appends of a connected client. */
import type { AppendRequest } from '../broker/api.ts';
import { countForNode } from '../broker/appends/cluster-appends.ts';
import type { Author, Authors, RunResources } from '../features/stored-schedules/index.ts';
import { LogError } from '../protocol/index.ts';
import { Permissions } from './access/permissions.ts';
import { expectMayRun } from './access/schedule-callers.ts';
import type { ApiContext } from './context.ts';
import { Guard } from './guard.ts';
import type { OperationTable } from './operations.ts';

export class ScheduleAuthors implements Authors {
  readonly #context: ApiContext;
  readonly #operations: OperationTable;

  constructor(context: ApiContext, operations: OperationTable) {
    this.#context = context;
    this.#operations = operations;
  }

  expectMayRun(author: Author, run: RunResources): void {
    try {
      expectMayRun(new Permissions(this.#context, this.#context.authenticator.principalOf(author)), run);
    } catch (cause) {
      if (!LogError.is(cause)) throw cause;
      // The usual messages speak of a token, or hide the topic.
      if (cause.code === 'UNAUTHENTICATED') {
        const what = `The cluster no longer accepts "${author.name}", who stored or imported it.`;
        throw new LogError('FORBIDDEN', what, { cause });
      }
      if (cause.code !== 'TOPIC_NOT_FOUND') throw cause;
      const what = `User "${author.name}" needs the permission \`append\` on topic "${run.topic}".`;
      throw new LogError('FORBIDDEN', what, { cause });
    }
  }

  isRevoked(author: Author): boolean {
    return this.#context.authenticator.isRevoked(author);
  }

  async append(author: Author, request: AppendRequest): Promise<unknown> {
    const guard = new Guard(this.#context, this.#operations, this.#context.authenticator.principalOf(author));
    const result = await guard.append(request);
    // The guard has counted the record for its topic.
    if (!result.isDuplicate) countForNode(this.#context.metrics, result.recordCount, request.batch.byteLength);
    return result;
  }
}
