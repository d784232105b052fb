/**
 * The certificate of a node: `tls.crt`, `tls.key` and `ca.crt` in one folder, as Kubernetes and cert-manager name them.
 *
 * The node compares the content of the files every 30 seconds and on SIGHUP. It uses a new certificate for new
 * connections once certificate.ts finds it valid; open connections stay. Until then the present one stays in use, and
 * the reason is logged once: the files may be in the middle of being replaced.
 */
import { readFile } from 'node:fs/promises';
import path from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Env, LogFields, TimerHandle } from '../../base/env.ts';
import type { Metrics } from '../../base/metrics.ts';
import { ConfigError } from '../../config/config.ts';
import { pemTextOf } from '../../config/pem.ts';
import { type Certificate, type CertificateFiles, checkedCertificate } from './certificate.ts';

const POLL_MS = 30_000;
const DAY_MS = 24 * 3_600_000;
const WARN_DAYS = 30;

export type TlsPort = 'client' | 'peer';

export interface CertificatesOptions {
  /** The configuration key of `dir`, for errors. */
  readonly key: 'tls.dir' | 'tls.clientDir';
  readonly dir: string;
  /** The ports that use the certificate. The peer port needs `ca.crt`. */
  readonly ports: readonly TlsPort[];
}

export class Certificates {
  readonly #env: Env;
  readonly #metrics: Metrics;
  readonly #options: CertificatesOptions;
  readonly #users: ((certificate: Certificate) => void)[] = [];
  readonly #timer: TimerHandle;
  /** The files as they were read. */
  #files: CertificateFiles;
  #current: Certificate;
  #polling: Promise<void> = Promise.resolve();
  /** Why new files are not used, as logged. */
  #refusal: string | undefined;
  /** The days until expiry that were last logged. */
  #warnedDays = WARN_DAYS;

  /** @throws ConfigError if the folder has no valid certificate. */
  static async open(env: Env, metrics: Metrics, options: CertificatesOptions): Promise<Certificates> {
    try {
      return new Certificates(env, metrics, options, await readFiles(options));
    } catch (error) {
      throw new ConfigError([`${options.key}: ${options.dir}: ${(error as Error).message}`], { cause: error });
    }
  }

  private constructor(env: Env, metrics: Metrics, options: CertificatesOptions, files: CertificateFiles) {
    this.#env = env;
    this.#metrics = metrics;
    this.#options = options;
    this.#files = files;
    this.#current = checkedCertificate(files, env.clock.nowMs());
    this.#reportExpiry();
    this.#timer = env.timers.every(POLL_MS, () => void this.#poll());
  }

  get current(): Certificate {
    return this.#current;
  }

  /** Calls `use` with the present certificate and with each later one. */
  use(use: (certificate: Certificate) => void): void {
    this.#users.push(use);
    use(this.#current);
  }

  /** Compares the files now. A problem is logged, also if it was before. */
  reload(): Promise<void> {
    this.#refusal = undefined;
    return this.#poll();
  }

  close(): void {
    this.#timer.cancel();
  }

  /** Queues a comparison. They run one at a time, so that older files never replace newer ones. */
  #poll(): Promise<void> {
    this.#polling = this.#polling.then(() => this.#compare());
    return this.#polling;
  }

  async #compare(): Promise<void> {
    const { dir } = this.#options;
    const { logger, clock } = this.#env;
    try {
      const files = await readFiles(this.#options);
      if (!isDeepStrictEqual(files, this.#files)) {
        this.#current = checkedCertificate(files, clock.nowMs());
        this.#files = files;
        for (const use of this.#users) use(this.#current);
        logger.info(this.#facts(), 'new connections use a new certificate');
      }
      this.#refusal = undefined;
    } catch (error) {
      const reason = (error as Error).message;
      if (reason !== this.#refusal) logger.error({ dir, reason }, 'new certificate files are not used');
      this.#refusal = reason;
    }
    this.#reportExpiry();
  }

  #reportExpiry(): void {
    const { clock, logger } = this.#env;
    const { expiresMs } = this.#current;
    for (const port of this.#options.ports) {
      this.#metrics.set('logdrive_certificate_expiry_time_seconds', expiresMs / 1_000, { port });
    }
    const days = Math.floor((expiresMs - clock.nowMs()) / DAY_MS);
    if (days >= WARN_DAYS) this.#warnedDays = WARN_DAYS;
    if (days >= this.#warnedDays) return;
    this.#warnedDays = days;
    if (days >= 0) logger.warn({ ...this.#facts(), days }, 'the certificate expires soon');
    else logger.error(this.#facts(), 'the certificate has expired; clients and other nodes refuse it');
  }

  #facts(): LogFields {
    const { leaf, expiresMs } = this.#current;
    return { dir: this.#options.dir, expires: new Date(expiresMs).toISOString(), fingerprint: leaf.fingerprint256 };
  }
}

async function readFiles({ dir, ports }: CertificatesOptions): Promise<CertificateFiles> {
  const [cert, key, ca] = await Promise.all(['tls.crt', 'tls.key', 'ca.crt'].map((name) => read(dir, name)));
  if (cert === undefined) throw new Error('there is no tls.crt');
  if (key === undefined) throw new Error('there is no tls.key');
  // cert-manager writes an empty ca.crt for a public certificate.
  const isPublic = ca === undefined || ca.trim() === '';
  if (isPublic && ports.includes('peer')) throw new Error('there is no ca.crt, by which nodes recognize each other');
  return { cert, key, ca: isPublic ? undefined : ca };
}

/** Returns undefined if there is no such file. */
async function read(dir: string, name: string): Promise<string | undefined> {
  try {
    return pemTextOf(await readFile(path.join(dir, name)));
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT') return undefined;
    throw new Error(code === undefined ? `${name} ${message}` : `${name} cannot be read: ${message}`, { cause: error });
  }
}
