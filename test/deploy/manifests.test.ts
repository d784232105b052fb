/**
 * The files of docs/deploy, checked as far as that goes without a container engine: by the tools for their formats, and
 * by what the image would contain. test/processes/kubernetes.long.test.ts starts the nodes of the manifests.
 */
import { execFileSync, spawn } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { cp, mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { describe, expect, type TestContext, test } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import { loadConfig } from '../../src/config/config.ts';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { expectAccepted, skipWithout } from '../support/tools.ts';
import { Kube } from './support/kube.ts';

const DEPLOY = 'docs/deploy';
const BIN = resolve('node_modules/.bin');
const DOCKERFILE = readFileSync(`${DEPLOY}/Dockerfile`, 'utf8');

async function folderOf(context: TestContext): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'logdrive-deploy-'));
  context.onTestFinished(() => rm(folder, { recursive: true }));
  return folder;
}

describe('the image', () => {
  test('has a valid Dockerfile', { tags: 'slow' }, (context) => {
    expectAccepted(context, 'hadolint', [`${DEPLOY}/Dockerfile`]);
  });

  test('copies what a build needs', () => {
    const copied = [...DOCKERFILE.matchAll(/^COPY (?!--)(.+) \S+$/gm)].flatMap(([, paths]) => paths!.split(' '));
    expect(copied.filter((path) => !existsSync(path))).toEqual([]);
    const { include } = JSON.parse(readFileSync('tsconfig.build.json', 'utf8'));
    // `npm pack` puts the license into the image.
    expect(copied).toEqual(expect.arrayContaining([...include, 'LICENSE']));
  });

  test('runs a node from an empty folder, with the packages for production alone', {
    tags: 'slow',
  }, async (context) => {
    const folder = await folderOf(context);
    const packed = JSON.parse(
      execFileSync('npm', ['pack', '--dry-run', '--json', '--ignore-scripts'], { encoding: 'utf8' }),
    );
    const files: readonly { readonly path: string }[] = packed[0].files;
    for (const { path } of files) {
      await mkdir(join(folder, dirname(path)), { recursive: true });
      await cp(path, join(folder, path));
    }
    const { packages } = JSON.parse(readFileSync('package-lock.json', 'utf8'));
    for (const [path, { dev }] of Object.entries<{ dev?: boolean }>(packages)) {
      if (dev === true || !/^node_modules\/(@[^/]+\/)?[^/]+$/.test(path) || !existsSync(path)) continue;
      await mkdir(join(folder, dirname(path)), { recursive: true });
      await symlink(resolve(path), join(folder, path));
    }

    const [, entry] = /ln -s \/opt\/logdrive\/(\S+) \/usr\/local\/bin\/logdrive/.exec(DOCKERFILE)!;
    const command = JSON.parse(/^CMD (.+)$/m.exec(DOCKERFILE)![1]!) as string[];
    const [, ...health] = JSON.parse(/HEALTHCHECK .* CMD (.+)$/m.exec(DOCKERFILE)![1]!) as string[];
    const env = { PATH: process.env.PATH, LOGDRIVE_DATA_DIR: join(folder, 'data'), LOGDRIVE_LISTEN: '127.0.0.1:0' };
    const options = { env, cwd: '/' };
    const node = spawn(join(folder, entry!), [...command, '--bootstrap'], { ...options, stdio: 'ignore' });
    const ended = once(node, 'exit');
    context.onTestFinished(() => void node.kill('SIGKILL'));
    const isLive = (): boolean => {
      try {
        return execFileSync(join(folder, entry!), health, { ...options, stdio: 'pipe' }).includes('is live');
      } catch {
        return false;
      }
    };
    await eventually(isLive, { what: 'the node to be live' });
    node.kill(/^STOPSIGNAL (\S+)$/m.exec(DOCKERFILE)![1] as NodeJS.Signals);
    expect(await ended).toEqual([0, null]);
  });
});

test('the Compose files are valid, separately and together', { tags: 'slow' }, (context) => {
  const files = ['compose.yaml', 'compose.secure.yaml', 'compose.kafka.yaml'].map((name) => `${DEPLOY}/${name}`);
  expectAccepted(context, join(BIN, 'dclint'), ['--max-warnings', '0', ...files]);
  expectAccepted(context, 'docker-compose', [...files.flatMap((file) => ['-f', file]), 'config', '--quiet']);
});

test.for(['an empty volume', 'the volume of 0.3.0'])(
  'with Compose and %s, nodes get their certificate, but not the key of the CA',
  { tags: 'slow' },
  async (volume, context) => {
    const { services } = parse(readFileSync(`${DEPLOY}/compose.secure.yaml`, 'utf8'));
    expect(services.certificates.volumes).toEqual(['ca:/ca', 'tls:/data']);
    for (const id of ['n1', 'n2', 'n3']) expect(services[id].volumes).toEqual(['tls:/tls:ro']);
    const folder = await folderOf(context);
    for (const name of ['ca', 'data', 'bin']) await mkdir(join(folder, name));
    await symlink(resolve('bin/launch.cjs'), join(folder, 'bin/logdrive'));
    const script = services.certificates.command[0].replaceAll(/ \/(ca|data)\b/g, ' ./$1');
    const env = { PATH: `${folder}/bin:${process.env.PATH}` };
    const run = (): string => {
      execFileSync('sh', ['-c', script], { cwd: folder, env, stdio: 'pipe' });
      return readFileSync(join(folder, 'data/nodes/tls.crt'), 'utf8');
    };
    if (volume !== 'an empty volume')
      await logdriveOk(['cert', 'create', 'nodes=n1,n2,n3', '--out', join(folder, 'data')]);
    const first = volume === 'an empty volume' ? run() : readFileSync(join(folder, 'data/nodes/tls.crt'), 'utf8');
    expect(run()).toBe(first);
    const files = readdirSync(join(folder, 'data'), { recursive: true }).sort();
    expect(files).toEqual(['ca.crt', 'nodes', 'nodes/ca.crt', 'nodes/tls.crt', 'nodes/tls.key']);
    expect(existsSync(join(folder, 'ca/ca.key'))).toBe(true);
  },
);

test('the certificates for Kubernetes have the names of the pods and of the service', {
  tags: 'slow',
}, async (context) => {
  const folder = await folderOf(context);
  const [, argument] = /cert create '(logdrive=\S+)'/.exec(readFileSync('docs/kubernetes.md', 'utf8'))!;
  await logdriveOk(['cert', 'create', argument!, '--out', folder]);
  const certificate = new X509Certificate(readFileSync(join(folder, 'logdrive/tls.crt')));
  const services = ['', '.default', '.default.svc', '.default.svc.cluster.local'].map((end) => `logdrive-http${end}`);
  const pods = ['', '.cluster.local'].map((end) => `logdrive-2.logdrive.default.svc${end}`);
  expect([...services, ...pods].filter((name) => certificate.checkHost(name) === undefined)).toEqual([]);
  const managed = parseAllDocuments(readFileSync(`${DEPLOY}/kubernetes/secure/certificates.yaml`, 'utf8'));
  expect(`logdrive=${managed.flatMap((each) => each.toJS().spec.dnsNames ?? []).join()}`).toBe(argument);
});

test.for([
  ['logdrive@.service', 'logdrive@n1.service'],
  ['logdrive-mirror.service', 'logdrive-mirror.service'],
])(
  'the unit %s for systemd is valid, and gives the process few rights',
  { tags: 'slow' },
  async ([source, name], context) => {
    const unit = readFileSync(`${DEPLOY}/${source}`, 'utf8');
    const file = join(await folderOf(context), name!);
    // The program must exist.
    await writeFile(file, unit.replace('/opt/logdrive/bin/logdrive', process.execPath));
    expectAccepted(context, 'systemd-analyze', ['verify', file]);
    expectAccepted(context, 'systemd-analyze', ['security', '--offline=yes', '--threshold=20', file]);
  },
);

test('the second node of a machine in the manual has its own ports and data under systemd', {
  tags: 'slow',
}, async (context) => {
  const blockOf = (page: string, language: string): string =>
    readFileSync(`docs/${page}`, 'utf8').split(`\`\`\`${language}\n`)[1]!.split('```')[0]!;
  const folder = await folderOf(context);
  const unit = readFileSync(`${DEPLOY}/logdrive@.service`, 'utf8');
  await writeFile(join(folder, 'logdrive@.service'), unit.replace('/opt/logdrive/bin/logdrive', process.execPath));
  await mkdir(join(folder, 'logdrive@n4.service.d'));
  await writeFile(join(folder, 'logdrive@n4.service.d/override.conf'), blockOf('sizing.md', 'ini'));
  const shared = JSON.parse(blockOf('security.md', 'json'));
  Object.assign(shared.peers, JSON.parse(`{${/`("n4": .*?)`/.exec(readFileSync('docs/sizing.md', 'utf8'))![1]}}`));
  skipWithout(context, 'systemd-analyze');
  const nodeOf = (id: string): object => {
    // At this log level, systemd prints the unit with its overrides and specifiers resolved.
    const verify = ['SYSTEMD_LOG_LEVEL=debug', 'systemd-analyze', 'verify', join(folder, `logdrive@${id}.service`)];
    const dump = expectAccepted(context, 'env', verify);
    const all = (pattern: RegExp): string[] => [...dump.matchAll(pattern)].map(([, value]) => value!);
    const { nodeId, dataDir, listen, peerListen, bootstrap } = loadConfig({
      flags: { 'node-id': all(/--node-id (\S+)/g)[0] },
      env: Object.fromEntries(all(/\tEnvironment: (.*)/g).map((each) => each.split('='))),
      file: { path: 'logdrive.json', value: shared },
    }).config;
    // The state directories are all that the unit may write.
    expect(all(/\tStateDirectory: (.*)/g).map((name) => `/var/lib/${name}`)).toEqual([dataDir]);
    return { nodeId, dataDir, addresses: [listen, peerListen], bootstrap };
  };
  expect(['n1', 'n4'].map(nodeOf)).toEqual([
    { nodeId: 'n1', dataDir: '/var/lib/logdrive', addresses: ['0.0.0.0:4437', '0.0.0.0:4438'], bootstrap: true },
    { nodeId: 'n4', dataDir: '/var/lib/logdrive-n4', addresses: ['0.0.0.0:4447', '0.0.0.0:4448'], bootstrap: false },
  ]);
  expect(shared.peers.n4).toBe('10.0.0.1:4448');
});

describe.each(['insecure', 'secure'])('the objects for Kubernetes: %s', (name) => {
  test('have the fields of their types', { tags: 'slow' }, async (context) => {
    const types = resolve('node_modules/kubernetes-types');
    if (!existsSync(types)) context.skip('kubernetes-types is not installed');
    const manifests = await (await Kube.offline(context)).ok('kubectl', ['kustomize', `${DEPLOY}/kubernetes/${name}`]);
    const objects = parseAllDocuments(manifests).map((each) => each.toJS());
    expect(objects.map(({ kind }) => kind)).toEqual(['Service', 'Service', 'StatefulSet', 'PodDisruptionBudget']);
    const lines = objects.map((object, at) => {
      const group = object.apiVersion === 'v1' ? 'core/v1' : object.apiVersion;
      return `export const _${at}: import('kubernetes-types/${group}').${object.kind} = ${JSON.stringify(object)};`;
    });
    const folder = await folderOf(context);
    await mkdir(join(folder, 'node_modules'));
    await symlink(types, join(folder, 'node_modules/kubernetes-types'));
    await writeFile(join(folder, 'objects.ts'), lines.join('\n'));
    expectAccepted(context, join(BIN, 'tsc'), [
      '--ignoreConfig',
      '--noEmit',
      '--strict',
      '--types',
      '',
      join(folder, 'objects.ts'),
    ]);
  });
});

test('one node in Compose advertises an address to containers, and one to their host', { tags: 'slow' }, (context) => {
  const file = `${DEPLOY}/compose.kafka-single.yaml`;
  const { environment, ports } = parse(readFileSync(file, 'utf8')).services.logdrive;
  const { kafka } = loadConfig({ env: environment }).config;
  expect(kafka.advertise).toBe(kafka.listen!.replace('0.0.0.0', 'logdrive'));
  expect(ports).toContain(kafka.sharedListen!.replace('0.0.0.0', kafka.sharedAdvertise!));
  expectAccepted(context, join(BIN, 'dclint'), ['--max-warnings', '0', file]);
  expectAccepted(context, 'docker-compose', ['-f', file, 'config', '--quiet']);
});

test('only the overlay `insecure`, and trials that publish their ports on loopback, let nodes accept everyone', () => {
  const opening = readdirSync(DEPLOY, { recursive: true, encoding: 'utf8' })
    .filter((name) => /^(Dockerfile|compose.*|.*\.service|kubernetes.*\.yaml)$/.test(name))
    .filter((name) =>
      /LOGDRIVE_INSECURE(?!: 'false')|--insecure|anonymous/i.test(readFileSync(join(DEPLOY, name), 'utf8')),
    );
  const trials = ['compose.kafka-single.yaml', 'compose.yaml'];
  expect(opening.sort()).toEqual([...trials, join('kubernetes', 'insecure', 'insecure.yaml')]);
  for (const name of [...trials, 'compose.kafka.yaml']) {
    const services = Object.values<{ ports: string[] }>(parse(readFileSync(join(DEPLOY, name), 'utf8')).services);
    expect(services.flatMap(({ ports }) => ports).filter((port) => !port.startsWith('127.0.0.1:'))).toEqual([]);
  }
});
