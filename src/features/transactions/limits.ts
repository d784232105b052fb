/** What a home refuses or delays in order to stay bounded. These rules are the leader's, so a release may change them. */
import { Background } from '../../base/background.ts';
import type { Context } from '../../broker/feature.ts';
import type { Claim } from '../../machines/index.ts';
import type { Commits } from './commits.ts';
import type { Home } from './home.ts';
import type { Command, Commit, Refusal } from './machine/index.ts';

const TRANSACTION_BYTES_MAX = 1024 * 1024 * 1024;
const PARTS_MAX = 100_000;
const SESSIONS_MAX = 100_000;
const IDLE_MS_MAX = 7 * 24 * 3_600_000;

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
      if (due.length > 1_000 || !this.#context.removalClock.isExpired(IDLE_MS_MAX, usedAtMs)) break;
      if (phase !== 'open' && phase !== 'committing') due.push({ kind: 'expire', id, opened, wasOpen: false });
    }
    if (due.length > 0)
      this.#forgetting.run(async () => void (await Promise.all(due.map((each) => this.#home.propose(each)))));
  }

  refusalOf(request: Command): Refusal | undefined {
    if (!('epoch' in request)) return undefined;
    const { sessions } = this.#home.machine;
    const session = sessions.get(request.id);
    if (session === undefined) return sessions.size >= SESSIONS_MAX ? 'too-large' : undefined;
    const isFull = session.bytes > TRANSACTION_BYTES_MAX || session.parts.length >= PARTS_MAX;
    return request.kind === 'stage' && isFull ? 'too-large' : undefined;
  }

  /** Whether step 1 has to wait. The retries of a stalled batch would otherwise take all lanes. */
  delays({ claim }: Pick<Commit, 'claim'>): boolean {
    return claim.consumer !== '' && [...this.#commits.running].some(({ commit }) => isSameInput(commit.claim, claim));
  }
}

function isSameInput({ group, rows: [a] }: Claim, { group: other, rows: [b] }: Claim): boolean {
  return group === other && a?.topicId === b?.topicId && a?.partition === b?.partition;
}
