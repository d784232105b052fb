/**
 * /livez, /readyz, /startupz, each also with ?verbose and as /readyz/<check>; /metrics; /version. Plain text when well.
 * The probes answer every client; those without the permission `monitor` get no reasons.
 */
import type { BrokerApi, HealthCheck } from '../../api/index.ts';
import type { Env } from '../../base/env.ts';
import { checkNames, LogError } from '../../protocol/index.ts';
import type { PrometheusMetrics } from '../prometheus.ts';
import type { HttpReply, HttpRequest, OpenRoute } from './exchange.ts';
import type { Health, Probe } from './health.ts';
import { problemOf } from './problem.ts';
import { sendProblem } from './problem-response.ts';
import { SharedScrapes } from './shared-scrapes.ts';

const PROBES: readonly Probe[] = ['livez', 'readyz', 'startupz'];

export interface HealthDependencies {
  readonly env: Env;
  readonly health: Health;
  readonly metrics: PrometheusMetrics;
  readonly identity: { readonly node: string; readonly version: string };
}

/** @param login The broker for the caller of a request. */
export function healthRoutes(
  { env, health, metrics, identity }: HealthDependencies,
  login: (request: HttpRequest, broker: BrokerApi) => BrokerApi | Promise<BrokerApi>,
): readonly OpenRoute[] {
  const expectMonitor = async (request: HttpRequest): Promise<void> => {
    // Without a broker, the only thing to reveal is that the node is starting.
    if (health.broker !== undefined) (await login(request, health.broker)).expectRight('monitor');
  };
  const answer = async (
    probe: Probe,
    check: string | undefined,
    request: HttpRequest,
    reply: HttpReply,
  ): Promise<HttpReply> => {
    const isTrusted = await expectMonitor(request).then(
      () => true,
      (error: unknown) => {
        if (LogError.is(error)) return false;
        throw error;
      },
    );
    return answerProbe(health, { probe, check, isTrusted }, request, reply);
  };
  const probes = PROBES.flatMap((probe): OpenRoute[] => [
    { url: `/${probe}`, show: (request, reply) => answer(probe, undefined, request, reply) },
    { url: `/${probe}/:check`, show: (request, reply) => answer(probe, request.params.check, request, reply) },
  ]);
  const scrapes = new SharedScrapes(env, () => metrics.scrape());
  const scrape: OpenRoute['show'] = async (request, reply) => {
    await expectMonitor(request);
    return reply.type(metrics.contentType).send(await scrapes.get());
  };
  const version = { name: 'logdrive', ...identity, node_js: process.version };
  return [...probes, { url: '/metrics', show: scrape }, { url: '/version', show: () => version }];
}

interface Question {
  readonly probe: Probe;
  /** The name of one check; undefined for all of them. */
  readonly check: string | undefined;
  /** False: the caller gets no reasons. */
  readonly isTrusted: boolean;
}

function answerProbe(
  health: Health,
  { probe, check, isTrusted }: Question,
  request: HttpRequest,
  reply: HttpReply,
): HttpReply {
  checkNames(request.query, ['verbose'], 'parameter');
  const all = health.checks(probe);
  const checks = check === undefined ? all : all.filter(({ name }) => name === check);
  if (checks.length === 0)
    throw new LogError('NOT_FOUND', `there is no such check; there are ${all.map((c) => c.name)}`);
  // A check that is asked for by name answers for itself.
  const failing = checks.filter(({ isOk, isCounted }) => !isOk && (isCounted !== false || check !== undefined));
  const [first] = failing;
  if (first === undefined) {
    const line = ({ name, isOk, detail }: HealthCheck): string =>
      `[+] ${name}: ${isOk ? '' : 'not counted: '}${detail}\n`;
    const lines = checks.map(line).join('');
    const isVerbose = isTrusted && request.query.verbose !== undefined;
    return reply.type('text/plain; charset=utf-8').send(isVerbose ? `${lines}${probe} ok\n` : 'ok');
  }
  if (!isTrusted) return sendProblem(reply, problemOf(publicError(first), 503));
  // Like every response outside 2xx, this is a problem document. It lists all checks, so ?verbose adds nothing.
  const error = new LogError(
    first.code ?? 'NO_LEADER',
    failing.map(({ name, detail }) => `${name}: ${detail}`).join('; '),
  );
  const list = checks.map(({ name, isOk, detail }) => ({ name, ok: isOk, detail }));
  return sendProblem(reply, problemOf(error, 503, { checks: list }));
}

/** Names the failing check without its details. A node without a cluster has no users, so it trusts no caller. */
function publicError({ name, code }: HealthCheck): LogError {
  if (code !== undefined) return new LogError(code);
  if (name === 'cluster') {
    return new LogError(
      'NO_LEADER',
      'This node belongs to no cluster yet: add it to one, or start it with --bootstrap.',
    );
  }
  return new LogError('NO_LEADER', `The check "${name}" fails. Its details need the permission "monitor".`);
}
