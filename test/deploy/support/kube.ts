/**
 * Runs Helm and kubectl against a server that the test has started, and against nothing else: they get an explicit
 * kubeconfig, an empty home directory, and no other variable of this machine than PATH.
 */
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, type TestContext } from 'vitest';
import { parseAllDocuments } from 'yaml';
import { eventually } from '../../support/eventually.ts';
import { freePorts } from '../../support/free-ports.ts';
import { commitOf, hasReleased } from '../../support/released.ts';
import { skipWithout } from '../../support/tools.ts';

export const CHART = './docs/deploy';
/** The flags for nodes without TLS. */
export const INSECURE: readonly string[] = ['--set', 'settings.LOGDRIVE_INSECURE=true'];

export interface KubeObject {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: { readonly name: string };
  readonly spec?: unknown;
}

type Program = 'helm' | 'helm3' | 'kubectl';

export function objectsIn(manifests: string): KubeObject[] {
  return parseAllDocuments(manifests).flatMap((each) => each.toJS() ?? []);
}

export class Kube {
  readonly dir: string;
  readonly #context: TestContext;

  private constructor(context: TestContext, dir: string) {
    this.#context = context;
    this.dir = dir;
  }

  static async #create(context: TestContext): Promise<Kube> {
    const dir = await mkdtemp(join(tmpdir(), 'logdrive-kube-'));
    context.onTestFinished(() => rm(dir, { recursive: true }));
    return new Kube(context, dir);
  }

  /** For commands that only render files. Its server refuses every request. */
  static async offline(context: TestContext): Promise<Kube> {
    const kube = await Kube.#create(context);
    const server = createServer((_, response) => response.writeHead(403).end());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    context.onTestFinished(() => void server.close());
    await kube.#configure({ server: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }, {});
    return kube;
  }

  /** Starts etcd and an API server on loopback. There are no controllers and no kubelet, so no pod ever runs. */
  static async withApiServer(context: TestContext): Promise<Kube> {
    for (const program of ['etcd', 'kube-apiserver']) skipWithout(context, program);
    const kube = await Kube.#create(context);
    const [port, ...etcdPorts] = await freePorts(3);
    const [etcd, etcdPeer] = etcdPorts.map((each) => `http://127.0.0.1:${each}`);
    const token = randomUUID();
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    await writeFile(join(kube.dir, 'accounts.key'), privateKey.export({ type: 'sec1', format: 'pem' }));
    await writeFile(join(kube.dir, 'tokens.csv'), `${token},tester,1,system:masters\n`);
    const cluster = { server: `https://127.0.0.1:${port}`, 'certificate-authority': 'certificates/apiserver.crt' };
    await kube.#configure(cluster, { token });

    const storage = kube.#start('etcd', [
      '--data-dir=etcd',
      `--listen-client-urls=${etcd}`,
      `--advertise-client-urls=${etcd}`,
      `--listen-peer-urls=${etcdPeer}`,
      `--initial-advertise-peer-urls=${etcdPeer}`,
      `--initial-cluster=default=${etcdPeer}`,
    ]);
    await storage(async () => (await fetch(`${etcd}/health`)).ok);
    const api = kube.#start('kube-apiserver', [
      `--etcd-servers=${etcd}`,
      '--bind-address=127.0.0.1',
      '--advertise-address=127.0.0.1',
      `--secure-port=${port}`,
      '--endpoint-reconciler-type=none',
      '--cert-dir=certificates',
      '--token-auth-file=tokens.csv',
      '--authorization-mode=RBAC',
      '--service-account-issuer=logdrive-test',
      '--service-account-key-file=accounts.key',
      '--service-account-signing-key-file=accounts.key',
      '--service-cluster-ip-range=10.0.0.0/24',
      // No controller creates the default account of a namespace.
      '--disable-admission-plugins=ServiceAccount',
    ]);
    await api(async () => (await kube.run('kubectl', ['get', '--raw', '/readyz'])).code === 0);
    return kube;
  }

  /** Returns the exit code, and stdout followed by stderr. Without the program, the test is reported as skipped. */
  run(program: Program, args: readonly string[], stdin = ''): Promise<{ code: number; stdout: string; all: string }> {
    skipWithout(this.#context, program);
    const words = ['--kubeconfig', join(this.dir, 'kubeconfig'), ...args];
    return new Promise((resolve) => {
      const child = execFile(program, words, { env: this.#env, maxBuffer: 2 ** 24 }, (error, stdout, stderr) =>
        resolve({ code: error === null ? 0 : Number(error.code ?? 1), stdout, all: stdout + stderr }),
      );
      // A program may end without reading its input.
      child.stdin!.on('error', () => undefined).end(stdin);
    });
  }

  /** Expects exit code 0, and returns stdout. */
  async ok(program: Program, args: readonly string[], stdin?: string): Promise<string> {
    const { code, stdout, all } = await this.run(program, args, stdin);
    expect(code, `${program} ${args.join(' ')}\n${all}`).toBe(0);
    return stdout;
  }

  /** The manifests of the release `logdrive`. */
  render(flags: readonly string[] = [], values: object = {}): Promise<string> {
    return this.ok('helm', ['template', 'logdrive', CHART, '--values', '-', ...flags], JSON.stringify(values));
  }

  /** Unpacks the chart of 0.6.0, the first release that had one. @returns its path. */
  releasedChart(): string {
    this.#context.skip(!hasReleased, 'this clone lacks the history');
    const input = execFileSync('git', ['archive', '--prefix=released/', `${commitOf('0.6.0')}:docs/deploy`]);
    execFileSync('tar', ['-x', '-C', this.dir], { input });
    return join(this.dir, 'released');
  }

  get #env(): NodeJS.ProcessEnv {
    return { PATH: process.env.PATH, HOME: this.dir };
  }

  async #configure(cluster: object, user: object): Promise<void> {
    const config = {
      apiVersion: 'v1',
      kind: 'Config',
      clusters: [{ name: 'test', cluster }],
      users: [{ name: 'test', user }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test', namespace: 'default' } }],
      'current-context': 'test',
    };
    await writeFile(join(this.dir, 'kubeconfig'), JSON.stringify(config), { mode: 0o600 });
  }

  /** Starts a server for the rest of the test. Returns a function that waits until it is ready, or has exited. */
  #start(program: string, args: readonly string[]): (isReady: () => Promise<boolean>) => Promise<void> {
    const child: ChildProcess = spawn(program, args, {
      cwd: this.dir,
      env: this.#env,
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    const exited = once(child, 'exit');
    let log = '';
    child.stderr!.on('data', (chunk: Buffer) => {
      log = (log + chunk.toString()).slice(-4_000);
    });
    this.#context.onTestFinished(async () => {
      child.kill('SIGKILL');
      await exited;
    });
    return async (isReady) => {
      const what = `${program} to be ready`;
      await eventually(async () => child.exitCode !== null || (await isReady()), { what, pollMs: 500 });
      expect(child.exitCode, `${program} has ended: ${log}`).toBeNull();
    };
  }
}
