/**
 * The login of one connection, with SASL. A client that skips it is anonymous. A client may log in again with another
 * token of the same user.
 *
 * PLAIN and OAUTHBEARER send the token itself. Without TLS they are refused at the handshake, before it is sent.
 */
import { type BrokerApi, type Credential, type Identity, ScramExchange } from '../../api/index.ts';
import type { Random } from '../../base/env.ts';
import { LogError, shown, UNKNOWN_CALLER_BYTES_MAX } from '../../protocol/index.ts';
import { DONE, type Status, statusOf } from './wire/errors.ts';
import type { Requests, Responses } from './wire/messages.ts';

/** From this version of SaslHandshake, the login continues in SaslAuthenticate requests (KIP-152). */
const AUTHENTICATE_REQUESTS_VERSION = 1;
const SCRAM_MECHANISMS = ['SCRAM-SHA-256', 'SCRAM-SHA-512'];
const TOKEN_MECHANISMS = ['PLAIN', 'OAUTHBEARER'];
/** A longer lifetime would overflow the timers of some clients. */
const LIFETIME_MS_MAX = 24 * 3_600_000;

export interface LoginTransport {
  readonly client: Identity & Pick<Credential, 'isForwarded'>;
  /** The client has presented its credential, and waits for the verdict. */
  onCredential(): void;
  onLogin(): void;
}

interface Exchange {
  readonly mechanism: string;
  readonly isBare: boolean;
  scram?: ScramExchange;
}

export class Login {
  readonly #broker: BrokerApi;
  readonly #random: Random;
  readonly #transport: LoginTransport;
  readonly #onLogout: (reason: LogError) => void;
  #api: BrokerApi | undefined;
  #disconnect: (() => void) | undefined;
  #exchange: Exchange | undefined;

  constructor(broker: BrokerApi, random: Random, transport: LoginTransport, onLogout: (reason: LogError) => void) {
    this.#broker = broker;
    this.#random = random;
    this.#transport = transport;
    this.#onLogout = onLogout;
  }

  get caller(): Identity {
    return this.#api?.caller ?? this.#transport.client;
  }

  /** After version 0 of SaslHandshake, the messages of the mechanism have no request header. */
  get expectsBareMessage(): boolean {
    return this.#exchange?.isBare === true;
  }

  /** Returns the API of the caller. @throws LogError UNAUTHENTICATED */
  api(): BrokerApi | Promise<BrokerApi> {
    return this.#api ?? this.#logIn({ token: undefined });
  }

  close(): void {
    this.#disconnect?.();
  }

  handshake({ mechanism }: Requests['SaslHandshake'], version: number): Responses['SaslHandshake'] & Status {
    const { isTls = false } = this.#transport.client;
    const mechanisms = isTls ? [...SCRAM_MECHANISMS, ...TOKEN_MECHANISMS] : SCRAM_MECHANISMS;
    if (!mechanisms.includes(mechanism)) {
      const why = TOKEN_MECHANISMS.includes(mechanism) ? 'needs TLS' : 'is not supported';
      return { mechanisms, ...statusOf('UNSUPPORTED_SASL_MECHANISM', `The mechanism ${shown(mechanism)} ${why}.`) };
    }
    this.#exchange = { mechanism, isBare: version < AUTHENTICATE_REQUESTS_VERSION };
    return { mechanisms, ...DONE };
  }

  /** @throws LogError for a transient failure: clients retry after a closed connection, but not after an error code. */
  async authenticate(request: Requests['SaslAuthenticate']): Promise<Responses['SaslAuthenticate'] & Status> {
    if (this.#exchange === undefined) return statusOf('ILLEGAL_SASL_STATE', 'SaslHandshake must come first.');
    try {
      const authBytes = await this.step(request.authBytes);
      const expiresInMs = this.#exchange === undefined ? this.#api?.expiresInMs : undefined;
      return { ...DONE, authBytes, sessionLifetimeMs: Math.min(expiresInMs ?? 0, LIFETIME_MS_MAX) };
    } catch (error) {
      if (!LogError.is(error) || error.code !== 'UNAUTHENTICATED') throw error;
      return statusOf('SASL_AUTHENTICATION_FAILED', error.message);
    }
  }

  /** Answers one message of the mechanism. @throws LogError as BrokerApi.login() does */
  async step(bytes: Uint8Array): Promise<Uint8Array> {
    const exchange = this.#exchange!;
    const { mechanism, scram } = exchange;
    if (bytes.length > UNKNOWN_CALLER_BYTES_MAX)
      throw new LogError('UNAUTHENTICATED', 'The SASL message is too large.');
    const message = Buffer.from(bytes).toString();
    if (SCRAM_MECHANISMS.includes(mechanism) && scram === undefined) {
      exchange.scram = new ScramExchange(mechanism === 'SCRAM-SHA-256' ? 'sha256' : 'sha512', message, this.#random);
      return Buffer.from(exchange.scram.challenge);
    }
    this.#exchange = undefined;
    await this.#logIn(
      scram ? { token: undefined, proof: scram.proofIn(message) } : { token: tokenIn(mechanism, message) },
    );
    return Buffer.from(scram?.confirmation ?? '');
  }

  async #logIn(secret: Pick<Credential, 'token' | 'proof'>): Promise<BrokerApi> {
    const transport = this.#transport;
    transport.onCredential();
    const api = await this.#broker.login({ ...transport.client, ...secret });
    if (this.#api !== undefined && api.caller.name !== this.caller.name) {
      throw new LogError('UNAUTHENTICATED', `This connection belongs to "${this.caller.name}". Open another one.`);
    }
    this.close();
    this.#disconnect = api.connected(this.#onLogout);
    this.#api = api;
    transport.onLogin();
    return api;
  }
}

/** The token identifies its user, so the names in the message do not count. The error must not quote the message. */
function tokenIn(mechanism: string, message: string): string {
  const token =
    mechanism === 'PLAIN'
      ? message.split('\0')[2]
      : message.split('\x01').flatMap((field) => /^auth=Bearer +(.+)$/i.exec(field)?.[1] ?? [])[0];
  if (!token) throw new LogError('UNAUTHENTICATED', `The ${mechanism} message has no token.`);
  return token;
}
