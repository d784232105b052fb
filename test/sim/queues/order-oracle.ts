/** The order in which one handler must start a backlog of one partition, if nothing fails. */

export interface StartedJob {
  readonly offset: number;
  readonly key: string;
  readonly priority: number;
}

/**
 * Jobs start by priority, and then oldest first. If keys take turns, that age decides only within a key, and between
 * keys that have no other job.
 * @returns a description of the first job that was overtaken.
 */
export function disorderOf(started: readonly StartedJob[], takesTurns: boolean): string | undefined {
  const isAlone = (job: StartedJob): boolean => started.every((other) => other === job || other.key !== job.key);
  const precedes = (a: StartedJob, b: StartedJob): boolean => {
    if (a.priority !== b.priority) return a.priority > b.priority;
    return a.offset < b.offset && (!takesTurns || a.key === b.key || (isAlone(a) && isAlone(b)));
  };
  for (const [at, job] of started.entries()) {
    const early = started.slice(0, at).find((other) => precedes(job, other));
    if (early !== undefined) return `${JSON.stringify(early)} has started before ${JSON.stringify(job)}`;
  }
  return undefined;
}
