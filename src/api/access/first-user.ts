/**
 * Creates the administrator `admin` with a token that the operator has chosen, where nobody can run a command on the
 * node's machine. It happens only in a cluster that never had a user or an issuer, so a restart does not revive a token
 * that was revoked.
 *
 * The user and its token are one command of the catalog, on the condition that the user is new. After a crash or an
 * unknown outcome the check is repeated, and of several nodes that try at once, one succeeds.
 */
import { Background } from '../../base/background.ts';
import type { Context } from '../../broker/feature.ts';
import { ALL_RIGHTS } from '../../protocol/index.ts';
import { hasHadUsers } from './audit.ts';
import { isToken, storedFormOf } from './tokens.ts';

const NAME = 'admin';
const RETRY_MS = 200;

export class FirstUser {
  readonly #context: Pick<Context, 'env' | 'host' | 'routes' | 'levels' | 'topics'>;
  readonly #attempts: Background;
  /** Undefined: none was given, or there is nothing left to do. */
  #token: string | undefined;
  #dueMs = 0;

  constructor(context: Pick<Context, 'env' | 'host' | 'routes' | 'levels' | 'topics'>, token: string | undefined) {
    this.#context = context;
    this.#attempts = new Background(context.env.logger, 'creating the first user failed; retrying');
    this.#token = token;
  }

  tick(): void {
    const { env, routes } = this.#context;
    const token = this.#token;
    if (token === undefined || !routes.hasCaughtUp || env.clock.monotonicMs() < this.#dueMs) return;
    this.#dueMs = env.clock.monotonicMs() + RETRY_MS;
    this.#attempts.run(() => this.#create(token));
  }

  async #create(token: string): Promise<void> {
    const { env, host, levels, topics } = this.#context;
    await levels.catchUpWithCatalog();
    if (hasHadUsers(host.catalog)) {
      this.#token = undefined;
      const isKnown = host.catalog.access.users.some(({ tokens }) => tokens.some((each) => isToken(token, each)));
      if (!isKnown) env.logger.warn({}, 'the first token is ignored, because the cluster has had users before');
      return;
    }
    const tokens = [storedFormOf(NAME, token, env.clock.nowMs())];
    const command = { kind: 'set-user', name: NAME, rights: ALL_RIGHTS, quota: {}, tokens } as const;
    if ((await topics.change(command, undefined, 'new')) !== 'done') return;
    this.#token = undefined;
    env.logger.info({ user: NAME }, 'created the first user');
  }
}
