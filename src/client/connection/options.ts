/**
 * The options of connect(), with defaults and checks. The rest of the client uses only Settings, where every value is
 * set. A test compares these options with docs/reference/client/connecting.md.
 */
import { tokenIn } from '../../config/text.ts';
import { LogError, shown } from '../../protocol/index.ts';
import type { BackoffOptions } from './backoff.ts';
import type { TokenSource } from './credentials.ts';

/** Exponential backoff with jitter: each delay is random, up to a bound that grows with every attempt. */
export interface ReconnectOptions {
  /** The bound of the first delay. Default: 100. */
  readonly minDelayMs?: number;
  /** The maximum bound. Default: 10000. */
  readonly maxDelayMs?: number;
  /** The growth of the bound per attempt. Default: 2. */
  readonly factor?: number;
}

export interface ConnectOptions {
  /** The client's name in the nodes' logs, at most 128 bytes. */
  readonly clientId?: string;
  /** An overloaded node refuses the appends of `'low'` clients first. Default: `'normal'`. */
  readonly priority?: 'normal' | 'low';
  /**
   * An access token, or a function that returns one and is called again before it expires. The token is never sent in a
   * URL. Default: `LOGDRIVE_TOKEN`.
   */
  readonly auth?: { readonly token: TokenSource };
  /**
   * Node.js only: the CA certificates to trust, as PEM text, or a function that returns it for each connection.
   * Default: the file `LOGDRIVE_CA`.
   */
  readonly ca?: string | (() => string);
  /** Allows sending a token to other machines without TLS, on an encrypted network. Default: false. */
  readonly plaintext?: boolean;
  /** Closes the client when aborted. */
  readonly signal?: AbortSignal | undefined;
  /** The time limit of connect() and of each connection attempt. Default: 5000. */
  readonly connectTimeoutMs?: number;
  /** The time limit of one operation, including retries. Default: 10000. */
  readonly requestTimeoutMs?: number;
  /** The heartbeat interval. Two missed heartbeats close a connection. Default: 15000. */
  readonly heartbeatMs?: number;
  /** The backoff between attempts. `false` disables retries and automatic reconnection. */
  readonly reconnect?: false | ReconnectOptions;
  /** Whether the client also connects to nodes other than the given servers. Default: true. */
  readonly discover?: boolean;
  /** The availability zone of this client. Reads and subscriptions prefer replicas on nodes with the same `zone`. */
  readonly zone?: string | undefined;
  /**
   * Enables a circuit breaker: after ten consecutive transient failures, appends to a topic fail fast, except for one
   * attempt per second. Default: false.
   */
  readonly breaker?: boolean;
  /** Propagates OpenTelemetry baggage with the trace, from producers to workers. Default: false. */
  readonly baggage?: boolean;
}

export interface Settings {
  readonly clientId: string | undefined;
  readonly isLowPriority: boolean;
  readonly token: TokenSource | undefined;
  readonly ca: ConnectOptions['ca'];
  readonly plaintext: boolean;
  readonly connectTimeoutMs: number;
  readonly requestTimeoutMs: number;
  readonly heartbeatMs: number;
  /** The value `false` gives each operation only one attempt. */
  readonly retries: boolean;
  readonly backoff: BackoffOptions;
  readonly discover: boolean;
  readonly zone: string | undefined;
  readonly breaker: boolean;
  readonly baggage: boolean;
}

export const CONNECT_DEFAULTS = {
  connectTimeoutMs: 5_000,
  requestTimeoutMs: 10_000,
  heartbeatMs: 15_000,
  minDelayMs: 100,
  maxDelayMs: 10_000,
  factor: 2,
  discover: true,
  plaintext: false,
  breaker: false,
  baggage: false,
} as const;

const CONNECT_OPTIONS: OptionNames<ConnectOptions> = {
  clientId: true,
  priority: true,
  auth: true,
  ca: true,
  plaintext: true,
  signal: true,
  connectTimeoutMs: true,
  requestTimeoutMs: true,
  heartbeatMs: true,
  reconnect: true,
  discover: true,
  zone: true,
  breaker: true,
  baggage: true,
};

const MS_MAX = 24 * 60 * 60 * 1_000;

export function settingsOf(options: ConnectOptions): Settings {
  checkOptions('connect()', options, CONNECT_OPTIONS);
  const { auth, zone, priority = 'normal', reconnect = {} } = options;
  const { breaker = CONNECT_DEFAULTS.breaker, baggage = CONNECT_DEFAULTS.baggage } = options;
  if (priority !== 'normal' && priority !== 'low') throw new LogError('INVALID', "priority is 'normal' or 'low'.");
  for (const [name, flag] of Object.entries({ breaker, baggage })) {
    if (typeof flag !== 'boolean') throw new LogError('INVALID', `${name} is true or false, not ${shown(flag)}.`);
  }
  if (zone !== undefined && typeof zone !== 'string')
    throw new LogError('INVALID', `zone is a string, not ${shown(zone)}.`);
  if (auth !== undefined && typeof auth?.token !== 'string' && typeof auth?.token !== 'function') {
    throw new LogError('INVALID', 'auth is an object with a token: text, or a function that returns it.');
  }
  if (auth !== undefined) checkOptions('auth', auth, { token: true });
  const delays: ReconnectOptions = reconnect === false ? {} : reconnect;
  checkOptions('reconnect', delays, { minDelayMs: true, maxDelayMs: true, factor: true });
  const minDelayMs = number('reconnect.minDelayMs', delays.minDelayMs ?? CONNECT_DEFAULTS.minDelayMs, 1, MS_MAX);
  return {
    clientId: options.clientId,
    isLowPriority: priority === 'low',
    token: typeof auth?.token === 'string' ? fixedToken(auth.token) : auth?.token,
    ca: options.ca,
    plaintext: options.plaintext === true,
    connectTimeoutMs: number(
      'connectTimeoutMs',
      options.connectTimeoutMs ?? CONNECT_DEFAULTS.connectTimeoutMs,
      1,
      MS_MAX,
    ),
    requestTimeoutMs: number(
      'requestTimeoutMs',
      options.requestTimeoutMs ?? CONNECT_DEFAULTS.requestTimeoutMs,
      1,
      MS_MAX,
    ),
    heartbeatMs: number('heartbeatMs', options.heartbeatMs ?? CONNECT_DEFAULTS.heartbeatMs, 10, MS_MAX),
    retries: reconnect !== false,
    backoff: {
      minDelayMs,
      maxDelayMs: number(
        'reconnect.maxDelayMs',
        delays.maxDelayMs ?? Math.max(minDelayMs, CONNECT_DEFAULTS.maxDelayMs),
        minDelayMs,
        MS_MAX,
      ),
      factor: number('reconnect.factor', delays.factor ?? CONNECT_DEFAULTS.factor, 1, 100),
    },
    discover: options.discover ?? CONNECT_DEFAULTS.discover,
    zone,
    breaker,
    baggage,
  };
}

/** Returns undefined for an empty string, which means no token. */
function fixedToken(text: string): string | undefined {
  if (text.trim() === '') return undefined;
  const token = tokenIn(text);
  if (token !== undefined) return token;
  // The message omits the string, which may be a secret.
  const what = 'The text in auth.token or LOGDRIVE_TOKEN is not a token: it has a character that no token has';
  throw new LogError('INVALID', `${what}, such as a space or a quote.`);
}

/** Names of all options: a missing one is a type error. */
export type OptionNames<T> = Readonly<Record<keyof T, true>>;

/**
 * Refuses unknown options: a misspelt one would have no effect.
 * @param owner The function that takes the options, for the message.
 * @throws LogError INVALID that names the unknown option and the valid ones.
 */
export function checkOptions<T extends object>(owner: string, options: T, names: OptionNames<T>): void {
  if (typeof options !== 'object' || options === null) {
    throw new LogError('INVALID', `${owner} takes its options as an object, not ${shown(options)}.`);
  }
  for (const name of Object.keys(options)) {
    if (Object.hasOwn(names, name)) continue;
    throw new LogError('INVALID', `${owner} has no option ${shown(name)}; there are ${Object.keys(names).join(', ')}.`);
  }
  const { signal } = options as { readonly signal?: AbortSignal | undefined };
  // The signal is checked here, because otherwise the call would fail after it has started.
  if (signal === undefined || signal === null || typeof signal.addEventListener === 'function') return;
  throw new LogError('INVALID', `signal is an AbortSignal, such as that of an AbortController, not ${shown(signal)}.`);
}

/** @throws LogError INVALID that names the option and its range. */
export function number(name: string, value: number, least: number, most: number): number {
  if (typeof value === 'number' && value >= least && value <= most) return value;
  throw new LogError('INVALID', `${name} is a number from ${least} to ${most}, not ${shown(value)}.`);
}

/** Like number(), for counts and sizes. */
export function integer(name: string, value: number, least: number, most: number): number {
  if (Number.isSafeInteger(value) && value >= least && value <= most) return value;
  throw new LogError('INVALID', `${name} is an integer from ${least} to ${most}, not ${shown(value)}.`);
}
