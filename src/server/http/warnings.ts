/** Warnings about input that a route accepts, but cannot honor. */
import type { Logger } from '../../base/env.ts';
import type { HttpReply } from './exchange.ts';

export class Warnings {
  readonly #logged = new Set<string>();

  /**
   * Adds a warning to the response, and logs it once per route.
   * @param warning A constant text, which keeps the set of logged warnings small.
   */
  add(reply: HttpReply, logger: Logger, warning: string | undefined): void {
    if (warning === undefined) return;
    reply.header('logdrive-warning', warning);
    const { method, route } = reply.request;
    const key = `${method} ${route} ${warning}`;
    if (!this.#logged.has(key)) logger.warn({ method, route }, warning);
    this.#logged.add(key);
  }
}
