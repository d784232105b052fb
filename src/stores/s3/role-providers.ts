/**
 * Gets the keys of a role from AWS's credential providers, an optional package.
 *
 * The providers ask the instance metadata service unless a variable of their process forbids it, and an embedded broker
 * must not change the variables of its application. So each renewal runs in a worker thread with variables of its own.
 * The thread also keeps the loading of the package off the event loop, and can be ended at a deadline.
 */
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { Worker } from 'node:worker_threads';
import { StoreError } from '../../base/store.ts';
import { UsageError } from '../../base/usage-error.ts';
import { credentialsIn } from './credentials.ts';
import type { S3Context } from './options.ts';
import type { KeyIssuer, TemporaryKeys } from './renewed-keys.ts';
import { type Route, withoutProxyLogin } from './route.ts';

const PACKAGE = '@aws-sdk/credential-provider-node';
const ANSWER_MS_MAX = 30_000;
/** A thread is too expensive for each attempt of each request, so a failure is repeated for this long. */
const FAILURE_MS = 5_000;

/**
 * The thread's code is text, because bundles have no file for it. The providers reach the metadata service through the
 * global agent. It is replaced, so that it uses no proxy, and connects nowhere unless the service may be asked: a
 * profile with `credential_source` bypasses the variable.
 */
const THREAD = `
  const http = require('node:http');
  const { parentPort, workerData: { path, region, route, mayAskMetadata } } = require('node:worker_threads');
  http.globalAgent = new http.Agent();
  if (!mayAskMetadata) http.globalAgent.createConnection = (_, done) => done(new Error('not allowed'));
  const clientConfig = { requestHandler: { httpAgent: route, httpsAgent: route } };
  require(path).defaultProvider({ clientConfig, parentClientConfig: { region } })().then(
    (keys) => parentPort.postMessage({
      aws_access_key_id: keys.accessKeyId,
      aws_secret_access_key: keys.secretAccessKey,
      aws_session_token: keys.sessionToken,
      expiresAtMs: keys.expiration?.getTime() ?? Infinity,
    }),
    (error) => parentPort.postMessage({
      failure: error.message || error.code || error.name,
      status: error.$metadata?.httpStatusCode,
    }),
  );
`;

type Answer =
  | { readonly failure: string; readonly status: number | undefined }
  | (Readonly<Record<`aws_${string}`, string | undefined>> & { readonly expiresAtMs: number });

export interface RoleOptions extends Pick<S3Context, 'env'> {
  readonly region: string;
  readonly route: Route;
  readonly mayAskMetadata: boolean;
}

export class RoleProviders implements KeyIssuer {
  readonly name: string;
  readonly #options: RoleOptions;
  readonly #path: string;
  #failure: { readonly error: unknown; readonly atMs: number } | undefined;

  /** @param setting What names the role. @throws UsageError if the package is not installed. */
  constructor(setting: string, options: RoleOptions) {
    this.name = `AWS's credential providers (${setting})`;
    this.#options = options;
    try {
      this.#path = createRequire(import.meta.url).resolve(PACKAGE);
    } catch (cause) {
      throw new UsageError(`${setting} needs an optional package beside logdrive: npm install ${PACKAGE}`, { cause });
    }
  }

  async issue(signal?: AbortSignal): Promise<TemporaryKeys> {
    if (this.#failure !== undefined && performance.now() - this.#failure.atMs < FAILURE_MS) throw this.#failure.error;
    try {
      return keysIn(await this.#ask(signal));
    } catch (error) {
      this.#failure = { error, atMs: performance.now() };
      throw error;
    }
  }

  async #ask(signal: AbortSignal | undefined): Promise<Answer> {
    const { env, region, route, mayAskMetadata } = this.#options;
    const worker = new Worker(THREAD, {
      eval: true,
      execArgv: [],
      // With either value, the providers do not ask the metadata service for a region.
      env: { ...env, AWS_EC2_METADATA_DISABLED: String(!mayAskMetadata) },
      workerData: { path: this.#path, region, route, mayAskMetadata },
      // The package's own warnings would be mixed into the output of a command, or into a node's JSON log.
      stdout: true,
      stderr: true,
    });
    let timer: NodeJS.Timeout | undefined;
    try {
      return await new Promise((resolve, reject) => {
        timer = setTimeout(() => reject(new Error(`no answer within ${ANSWER_MS_MAX} ms`)), ANSWER_MS_MAX);
        worker.on('error', reject);
        once(worker, 'message', { signal }).then(([answer]) => resolve(answer), reject);
      });
    } finally {
      clearTimeout(timer);
      void worker.terminate();
    }
  }
}

function keysIn(answer: Answer): TemporaryKeys {
  if ('failure' in answer) {
    const kind = answer.status === 401 || answer.status === 403 ? 'refused' : 'unavailable';
    throw new StoreError(kind, withoutProxyLogin(answer.failure));
  }
  if (!(answer.expiresAtMs > Date.now())) throw new StoreError('unavailable', 'the keys have expired');
  const keys = credentialsIn(
    (name) => answer[name as `aws_${string}`],
    (name) => name,
  );
  return { keys, expiresAtMs: answer.expiresAtMs };
}
