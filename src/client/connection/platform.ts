/**
 * The interface between the client and its runtime: time, randomness, sockets and checksums. platform-node.ts and
 * platform-browser.ts implement it; tests use simulated ones, and an embedded broker uses its in-process socket.
 */
import type { Clock, Random, TimerHandle, Timers } from '../../base/env.ts';
import type { Crc32c } from '../../protocol/index.ts';
import type { SocketLike } from './socket.ts';

/** Certificate authorities, in the form of the runtime. */
export type Trust = object;

export interface WallTimers {
  /** @param fn What it returns is awaited before the test goes on. */
  after(delayMs: number, fn: () => Promise<void>): TimerHandle;
}

export interface Platform {
  readonly clock: Clock;
  /** Timers of after() may keep a process alive, unlike those of a node: a caller waits for a response. */
  readonly timers: Timers;
  /** Timers of the wall clock, where a test advances it. Absent: it goes as fast as the others. */
  readonly wallTimers?: WallTimers;
  readonly random: Random;
  readonly crc32c: Crc32c;
  /** @throws LogError UNSUPPORTED where the runtime has none (pages that were not loaded securely). */
  sha256(bytes: Uint8Array): Promise<Uint8Array>;
  /**
   * Prepares the authorities of the option `ca` for openSocket(). Absent where the runtime chooses them, as in
   * browsers.
   * @throws LogError INVALID for text without a certificate.
   */
  readonly trust?: (ca: string) => Trust;
  /**
   * Starts to open a WebSocket with the subprotocol of src/protocol. An unreachable server is reported by onClose, not
   * thrown.
   * @param trust The authorities that may have signed the server's certificate; absent: those that the runtime trusts.
   */
  openSocket(url: string, trust?: Trust): SocketLike;
  /** Library and runtime, for the node's log; without versions, which would help an attacker. */
  readonly agent: string;
  /** This process, for people: host and number. */
  readonly processName: string;
  /** Errors are sent without their stacks. A simulation needs this, because stacks differ between machines. */
  readonly omitsStacks?: true;
  /** Writes a line where the developer sees it. */
  warn(line: string): void;
}
