/**
 * A handler for work queues that calls another system: it sends each record as Standard Webhooks defines it. A record
 * is done when the answer has a status of 2xx. After any other result but 410 the queue tries again.
 */
import { isIP } from 'node:net';
import type { Clock, Timers } from '../../base/env.ts';
import { BACKOFF_MS_DEFAULT, LogError, shown } from '../../protocol/index.ts';
import { checkOptions, integer } from '../connection/options.ts';
import { type Job, Reject } from '../queue/job.ts';
import { hostOf, isPublic, normalHost } from './addresses.ts';
import type { Breakers } from './breaker.ts';
import { type Content, contentOf } from './content.ts';
import type { Network } from './network.ts';
import type { WebhookOptions } from './options.ts';
import { type Answer, Sender } from './sender.ts';
import { secretOf, signatureOf } from './signature.ts';

export interface WebhookWorld {
  readonly network: Network;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly breakers: Breakers;
}

type AnyJob = Job<unknown, unknown>;

/** The receiver does not want this record, and perhaps no other one. */
const GONE = 410;
const TIMEOUT_MS_DEFAULT = 15_000;
const TIMEOUT_MS_MAX = 300_000;
/** The limit of Retry-After, so that a receiver cannot keep a record unsettled for longer. */
const RETRY_AFTER_MS_MAX = 24 * 3_600_000;

export function webhookIn(world: WebhookWorld, options: WebhookOptions): (job: AnyJob) => Promise<void> {
  checkOptions('webhook()', options, { url: true, secrets: true, allow: true, timeoutMs: true, stopOnGone: true });
  const { stopOnGone = false } = options;
  if (typeof stopOnGone !== 'boolean') {
    throw new LogError('INVALID', `stopOnGone is true or false, not ${shown(stopOnGone)}.`);
  }
  const { clock, timers, breakers } = world;
  const allowed = new Set(options.allow?.map(allowedHost));
  const url = urlOf(options.url, allowed);
  if (!Array.isArray(options.secrets) || options.secrets.length === 0) {
    throw new LogError('INVALID', 'The secrets of a webhook are a list with at least one secret.');
  }
  const secrets = options.secrets.map(secretOf);
  const timeoutMs = integer('timeoutMs', options.timeoutMs ?? TIMEOUT_MS_DEFAULT, 1, TIMEOUT_MS_MAX);
  const sender = new Sender(world.network, { isTls: url.protocol === 'https:', allowed });

  const send = async (job: AnyJob, { type, body }: Content): Promise<Answer> => {
    // A job that a test has made may have no other id.
    const id = job.eventId ?? job.id;
    const timestamp = Math.floor(clock.nowMs() / 1_000);
    const headers = {
      'content-type': type,
      'webhook-id': id,
      'webhook-timestamp': timestamp,
      'webhook-signature': signatureOf(secrets, { id, timestamp, body }),
    };
    const late = new AbortController();
    const timer = timers.after(timeoutMs, () => late.abort(new Error(`it took longer than ${timeoutMs} ms`)));
    try {
      const answer = await sender.post({ url, headers, body, signal: AbortSignal.any([signalOf(job), late.signal]) });
      // The receiver may still work, so the rest of its answer has the same time limit.
      void answer.ended.then(() => timer.cancel());
      return answer;
    } catch (error) {
      timer.cancel();
      // An error of several addresses has no message.
      const { message, code } = error as NodeJS.ErrnoException;
      throw new Error(`no answer from ${url.host}: ${message || code}`, { cause: error });
    }
  };

  const gone = `${url.host} answered with status ${GONE}: this URL gets nothing more`;
  return async (job) => {
    const content = contentOf(job);
    const breaker = breakers.of(url);
    const signal = signalOf(job);
    const leave = await breaker.enter(signal);
    if (stopOnGone && breaker.isGone) {
      leave?.(undefined);
      throw new Reject(gone);
    }
    if (leave === undefined) {
      signal.throwIfAborted();
      return await job.postpone({ afterMs: breaker.awayMs() });
    }
    let answer: Answer | undefined;
    let afterMs: number | undefined;
    try {
      answer = await send(job, content);
      afterMs = retryAfterMs(answer.headers['retry-after'], clock.nowMs());
    } finally {
      breaker.isGone ||= stopOnGone && answer?.status === GONE;
      leave(answer === undefined && signal.aborted ? undefined : isSuccess(answer), afterMs);
    }
    if (isSuccess(answer)) return;
    if (stopOnGone && breaker.isGone) throw new Reject(gone);
    const reason = `${url.host} answered with status ${answer.status}`;
    if (answer.status === GONE) throw new Reject(reason);
    if (afterMs !== undefined) await job.retry({ afterMs: Math.max(afterMs, backoffMs(job.deliveries)), reason });
    throw new Error(reason);
  };
}

/** A webhook throws when it stops, so it need not count as a reader of `signal`. A test's job has only that field. */
function signalOf(job: AnyJob & { readonly internalSignal?: AbortSignal }): AbortSignal {
  return job.internalSignal ?? job.signal;
}

function isSuccess(answer: Answer | undefined): boolean {
  return answer !== undefined && answer.status >= 200 && answer.status < 300;
}

function allowedHost(text: string): string {
  const host = normalHost(text);
  if (host === undefined) throw new LogError('INVALID', `${shown(text)} is not a host name or an address.`);
  return host;
}

function urlOf(given: string | URL, allowed: ReadonlySet<string>): URL {
  const text = String(given);
  const url = URL.parse(text);
  if (url === null) throw new LogError('INVALID', `${shown(text)} is not a URL.`);
  url.hash = '';
  const host = hostOf(url);
  if (url.username !== '' || url.password !== '') {
    throw new LogError('INVALID', `A webhook URL must have no user and password: its requests are signed.`);
  }
  if (url.protocol !== 'https:' && !(url.protocol === 'http:' && allowed.has(host))) {
    throw new LogError('INVALID', `The URL of a webhook begins with https://. http:// is for hosts that are allowed.`);
  }
  if (isIP(host) !== 0 && !isPublic(host) && !allowed.has(host)) {
    throw new LogError('INVALID', `${host} is not a public address, and is not allowed.`);
  }
  return url;
}

/** Parses Retry-After, which is a number of seconds or a date. */
function retryAfterMs(header: string | undefined, nowMs: number): number | undefined {
  if (header === undefined) return undefined;
  const ms = /^\d+$/.test(header) ? Number(header) * 1_000 : Date.parse(header) - nowMs;
  return Number.isNaN(ms) ? undefined : Math.min(Math.max(ms, 0), RETRY_AFTER_MS_MAX);
}

/** A receiver that always wants the next request soon would otherwise use up the deliveries of a record. */
function backoffMs(deliveries: number): number {
  return BACKOFF_MS_DEFAULT[Math.min(deliveries, BACKOFF_MS_DEFAULT.length) - 1]!;
}
