/**
 * What a home refuses or delays in order to stay bounded. These rules are the leader's, so a release may change them.
 * None of them aborts a transaction, because Flink loses the data of a checkpoint whose transaction is aborted.
 */
import { Background } from '../../base/background.ts';
import type { Context } from '../../broker/feature.ts';
import type { Claim } from '../../machines/index.ts';
import type { Commits } from './commits.ts';
import type { Home } from './home.ts';
import { type Command, type Content, LANES, type Refusal } from './machine/index.ts';

/** A home whose unfinished transactions keep this much of its log begins no further transaction. */
export const HOME_BYTES_MAX: number = 4 * 1024 * 1024 * 1024;
/** Above this number of transactional ids, a home forgets those that have been idle longest. */
export const SESSIONS_MAX = 100_000;
const FORGOTTEN_AT_ONCE = 1_000;
const IDLE_MS_MAX = 7 * 24 * 3_600_000;
const TRANSACTION_BYTES_MAX = 1024 * 1024 * 1024;
const PARTS_MAX = 100_000;
const CLAIM_BYTES_MAX = 1024 * 1024;
/** The size of a claimed position, without its note. */
const ROW_BYTES = 48;

export class Limits {
  readonly #context: Context;
  readonly #home: Home;
  readonly #commits: Commits;
  readonly #forgetting: Background;

  constructor(context: Context, home: Home, commits: Commits) {
    this.#context = context;
    this.#home = home;
    this.#commits = commits;
    this.#forgetting = new Background(context.env.logger, 'forgetting an idle transactional id failed; retrying');
  }

  tick(): void {
    const { sessions } = this.#home.machine;
    const due: Command[] = [];
    for (const { id, opened, usedAtMs, phase } of sessions.values()) {
      const isSurplus = sessions.size - due.length > SESSIONS_MAX;
      if (!isSurplus && !this.#context.removalClock.isExpired(IDLE_MS_MAX, usedAtMs)) break;
      if (phase !== 'open' && phase !== 'committing') due.push({ kind: 'expire', id, opened, wasOpen: false });
      if (due.length === FORGOTTEN_AT_ONCE) break;
    }
    if (due.length > 0)
      this.#forgetting.run(async () => void (await Promise.all(due.map((each) => this.#home.propose(each)))));
  }

  refusalOf(request: Command): Refusal | undefined {
    const { sessions } = this.#home.machine;
    const session = 'id' in request ? sessions.get(request.id) : undefined;
    // The sender's catalog is stale. The topic may have been recreated, and a repeat will then find it.
    if (request.kind === 'whole' && request.parts.some(({ target }) => this.#context.host.catalog.isDeleted(target)))
      return 'busy';
    if (request.kind === 'whole' || (request.kind === 'open' && session?.phase !== 'open'))
      return this.#home.keptBytes > HOME_BYTES_MAX ? 'busy' : undefined;
    if (session === undefined)
      return request.kind === 'init' && sessions.size >= SESSIONS_MAX + FORGOTTEN_AT_ONCE ? 'busy' : undefined;
    if (request.kind === 'claim')
      return bytesOf(session.claim) + bytesOf(request.claim) > CLAIM_BYTES_MAX ? 'too-large' : undefined;
    // Concurrent claims may each have passed their check.
    if (request.kind === 'end')
      return request.isCommit && bytesOf(session.claim) > CLAIM_BYTES_MAX ? 'too-large' : undefined;
    const isFull = session.bytes > TRANSACTION_BYTES_MAX || session.parts.length >= PARTS_MAX;
    return request.kind === 'stage' && isFull ? 'too-large' : undefined;
  }

  /** Whether step 1 has to wait, so that no input, target or group takes all lanes while it is stalled. */
  delays({ claim, parts }: Content): boolean {
    if (this.#home.machine.commits.size === LANES) return true;
    for (const other of this.#home.proposed) if (other.kind === 'whole' && isSameInput(claim, other.claim)) return true;
    const targets = new Set<unknown>(parts.map(({ target }) => target));
    for (const { commit, failures } of this.#commits.running) {
      const isSameGroup = commit.claim.group === claim.group;
      if (isSameInput(claim, commit.claim)) return true;
      for (const party of failures.keys()) if (party === 'coordinator' ? isSameGroup : targets.has(party)) return true;
    }
    return false;
  }
}

/** Whether a logdrive consumer claims the same partition as another transaction of its group. */
function isSameInput({ group, consumer, rows: [own] }: Claim, { group: otherGroup, rows: [other] }: Claim): boolean {
  return (
    consumer !== '' && group === otherGroup && own?.topicId === other?.topicId && own?.partition === other?.partition
  );
}

function bytesOf({ rows }: Claim): number {
  return rows.reduce((sum, { note }) => sum + ROW_BYTES + Buffer.byteLength(note), 0);
}
