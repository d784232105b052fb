/**
 * A pod without Kubernetes: a process with the arguments and the environment of its manifest, and with its own loopback
 * address.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Finished, RunOptions } from '../../support/command.ts';
import { eventually, within } from '../../support/eventually.ts';
import { LOGDRIVE, runProgram } from './command-line.ts';

export const NAMESPACE = 'default';
/** The limit of each wait. It only detects hangs. */
export const WAIT_MS = 300_000;
const NETWORK = fileURLToPath(new URL('./pod-network.mjs', import.meta.url));

type ProbeName = 'startupProbe' | 'livenessProbe' | 'readinessProbe';

interface Probe {
  readonly httpGet: { readonly path: string; readonly port: string; readonly scheme?: string };
}

interface Variable {
  readonly name: string;
  readonly value?: string;
  readonly valueFrom?: {
    readonly fieldRef?: { readonly fieldPath: string };
    readonly secretKeyRef?: { readonly name: string; readonly key: string };
  };
}

interface Container extends Partial<Record<ProbeName, Probe>> {
  readonly args: readonly string[];
  readonly env: readonly Variable[];
  readonly envFrom?: readonly { readonly secretRef: { readonly name: string } }[];
  readonly ports: readonly { readonly name: string; readonly containerPort: number }[];
  readonly volumeMounts?: readonly { readonly name: string; readonly mountPath: string }[];
}

export interface PodSpec {
  readonly terminationGracePeriodSeconds: number;
  readonly containers: readonly [Container];
  readonly volumes?: readonly { readonly name: string; readonly secret: { readonly secretName: string } }[];
}

/** An address in 127.0.0.0/8; each pod gets another one, as in Kubernetes. */
let lastAddress = ((process.pid % 60_000) + 1) * 256;
function newAddress(): string {
  lastAddress++;
  return `127.${(lastAddress >> 16) & 255}.${(lastAddress >> 8) & 255}.${lastAddress & 255 || 1}`;
}

export class Pod {
  readonly name: string;
  readonly spec: PodSpec;
  readonly address: string = newAddress();
  log = '';
  readonly #dir: string;
  #process: ChildProcess | undefined;
  #isDeleted = false;

  /** @param dir Has the file `names`, and a folder for each claim and each secret. */
  constructor(name: string, spec: PodSpec, dir: string) {
    this.name = name;
    this.spec = spec;
    this.#dir = dir;
  }

  get #container(): Container {
    return this.spec.containers[0];
  }

  get isStarted(): boolean {
    return this.#process !== undefined;
  }

  get exitCode(): number | null | undefined {
    return this.#process?.exitCode;
  }

  /** A container that fails is started again, in the same pod. */
  start(): void {
    const child = spawn(process.execPath, [LOGDRIVE, ...this.#container.args], {
      cwd: '/',
      env: { PATH: process.env.PATH, ...this.#environment() },
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    child.once('exit', () => {
      if (!this.#isDeleted) this.start();
    });
    child.stderr.on('data', (chunk: Buffer) => {
      this.log += chunk.toString();
    });
    this.#process = child;
  }

  /** Runs `logdrive` as `kubectl exec` does. */
  exec(words: readonly string[], { env = {}, ...options }: RunOptions = {}): Promise<Finished> {
    const added = Object.entries(env).map(([name, value]) => [name, this.#mounted(value)]);
    // The default time limit of a request would race the machine.
    const all = { LOGDRIVE_TIMEOUT: '2m', ...this.#environment(), ...Object.fromEntries(added) };
    return runProgram(words, { ...options, env: all, timeoutMs: WAIT_MS });
  }

  /** Sends a request as the probe does, which checks no certificate. The status is 0 if nothing answers. */
  get(probe: ProbeName, path?: string, headers: Record<string, string> = {}): Promise<number> {
    const { httpGet } = this.#container[probe]!;
    const port = this.#container.ports.find(({ name }) => name === httpGet.port)!.containerPort;
    const options = { host: this.address, port, path: path ?? httpGet.path, headers, agent: false };
    return new Promise((resolve) => {
      const onResponse = (response: http.IncomingMessage): void => {
        response.resume();
        resolve(response.statusCode!);
      };
      const request =
        httpGet.scheme === 'HTTPS'
          ? https.get({ ...options, rejectUnauthorized: false }, onResponse)
          : http.get(options, onResponse);
      request.on('error', () => resolve(0));
    });
  }

  async answers(probe: ProbeName): Promise<boolean> {
    return this.isStarted && (await this.get(probe)) === 200;
  }

  async passes(probe: ProbeName): Promise<void> {
    const what = `the ${probe} of ${this.name}`;
    await eventually(() => this.answers(probe), { what, timeoutMs: WAIT_MS, pollMs: 100 }).catch((cause) => {
      throw new Error(`${cause.message}; its log: ${this.log.slice(-3_000)}`, { cause });
    });
  }

  /** Sends the signal, and waits as long as the manifest allows. @returns the exit code. */
  async delete(signal: NodeJS.Signals = 'SIGTERM'): Promise<number | null> {
    this.#isDeleted = true;
    const child = this.#process;
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) return null;
    const ended = once(child, 'exit');
    child.kill(signal);
    const timeoutMs = this.spec.terminationGracePeriodSeconds * 1_000;
    const [code] = await within(ended, { what: `the end of ${this.name}`, timeoutMs });
    return code;
  }

  /** Variables can contain earlier ones: $(NAME). */
  #environment(): Record<string, string> {
    const fields: Record<string, string> = { 'metadata.name': this.name, 'metadata.namespace': NAMESPACE };
    const secret = (name: string, key: string): string => readFileSync(join(this.#dir, name, key), 'utf8');
    const result: Record<string, string> = {};
    for (const { secretRef } of this.#container.envFrom ?? []) {
      for (const key of readdirSync(join(this.#dir, secretRef.name))) result[key] = secret(secretRef.name, key);
    }
    for (const { name, value, valueFrom: { fieldRef, secretKeyRef: ref } = {} } of this.#container.env) {
      const text = value ?? (ref === undefined ? fields[fieldRef!.fieldPath]! : secret(ref.name, ref.key));
      result[name] = this.#mounted(text.replace(/\$\((\w+)\)/g, (_, other: string) => result[other]!));
    }
    const network = { POD_ADDRESS: this.address, POD_NAMES: join(this.#dir, 'names') };
    return { NODE_OPTIONS: `--import ${NETWORK}`, ...network, ...result };
  }

  /** Replaces a path on a volume with the one in the folder of its claim or secret. */
  #mounted(text: string): string {
    const mount = this.#container.volumeMounts?.find(({ mountPath }) => text.startsWith(mountPath));
    if (mount === undefined) return text;
    const secret = this.spec.volumes?.find(({ name }) => name === mount.name)?.secret.secretName;
    return text.replace(mount.mountPath, join(this.#dir, secret ?? `${mount.name}-${this.name}`));
  }
}
