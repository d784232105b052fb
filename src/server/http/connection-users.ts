/**
 * Counts a TCP connection once toward the quota of each user that is logged in over it, however many tokens or HTTP/2
 * requests that user sends.
 */
import type { BrokerApi } from '../../api/index.ts';

interface Slot {
  logins: number;
  readonly disconnect: () => void;
}

export class ConnectionUsers {
  /** The slots, keyed by user name. */
  readonly #slots = new Map<string, Slot>();

  /** @returns a function that ends this login; call it once. @throws LogError OVERLOADED */
  add(broker: BrokerApi): () => void {
    const { name } = broker.caller;
    // A revoked token does not close the connection: its next request is refused.
    const slot = this.#slots.get(name) ?? { logins: 0, disconnect: broker.connected() };
    this.#slots.set(name, slot);
    slot.logins++;
    return () => {
      if (--slot.logins > 0) return;
      this.#slots.delete(name);
      slot.disconnect();
    };
  }
}
