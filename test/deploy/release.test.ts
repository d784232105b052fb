// @module-tag slow
/** The release workflow, and .ci/release with the real npm against a registry of the test. */
import { execFile, execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { json } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { expectAccepted } from '../support/tools.ts';

const WORKFLOWS = '.github/workflows';
const WORKFLOW = `${WORKFLOWS}/release.yml`;

interface Packument {
  readonly versions: Record<string, object>;
  readonly 'dist-tags': Record<string, string>;
}

/** A git repository with the packages `server` and `client`, and an empty registry. */
async function setUp(version: string) {
  const packages = new Map<string, Packument>();
  /** Requests that fail, such as `PUT client`. */
  const broken = new Set<string>();
  const uploads: string[] = [];
  const registry = createServer(async (request, response) => {
    const name = request.url!.slice(1);
    if (broken.has(`${request.method} ${name}`)) return void response.writeHead(500).end('{}');
    const known = packages.get(name);
    if (request.method === 'GET')
      return void response.writeHead(known ? 200 : 404).end(JSON.stringify({ name, ...known }));
    const { versions, 'dist-tags': tags } = (await json(request)) as Packument;
    packages.set(name, {
      versions: { ...known?.versions, ...versions },
      'dist-tags': { ...known?.['dist-tags'], ...tags },
    });
    uploads.push(`${name} ${Object.entries(tags).flat().join(' ')}`);
    response.end('{}');
  });
  await once(registry.listen(0, '127.0.0.1'), 'listening');
  const home = mkdtempSync(join(tmpdir(), 'logdrive-release-'));
  onTestFinished(() => {
    registry.close();
    rmSync(home, { recursive: true });
  });

  // Nothing of this machine's configuration applies, so npm knows no other registry and no other token.
  const address = `//127.0.0.1:${(registry.address() as AddressInfo).port}/`;
  writeFileSync(
    join(home, '.npmrc'),
    `registry=http:${address}\n${address}:_authToken=test\nfetch-retries=0\nupdate-notifier=false\n`,
  );
  const cwd = join(home, 'checkout');
  const options = { cwd, env: { PATH: process.env.PATH, HOME: home, npm_config_globalconfig: join(home, 'none') } };
  mkdirSync(join(cwd, 'client'), { recursive: true });
  execFileSync('git', ['init', '--quiet'], options);
  const commit = (next: string): void => {
    writeFileSync(join(cwd, 'package.json'), JSON.stringify({ name: 'server', version: next }));
    writeFileSync(join(cwd, 'client/package.json'), JSON.stringify({ name: 'client', version: next }));
    const author = ['-c', 'user.name=test', '-c', 'user.email=test@example.invalid'];
    execFileSync('git', [...author, 'commit', '--quiet', '--allow-empty', '--message', next], options);
  };
  commit(version);
  const release = async (...words: string[]): Promise<string> =>
    (await promisify(execFile)(resolve('.ci/release'), words, options)).stdout.trim();
  return { packages, broken, uploads, commit, release };
}

test('the workflows are valid', (context) => {
  expectAccepted(
    context,
    'actionlint',
    readdirSync(WORKFLOWS).map((name) => `${WORKFLOWS}/${name}`),
  );
});

test('each stage is a job: the gate for a push, all at night, and no release waits for a random seed', () => {
  const jobsOf = (name: string) => parse(readFileSync(`${WORKFLOWS}/${name}.yml`, 'utf8')).jobs;
  const stagesOf = (job: { with: { tiers: string } }): string[] => {
    const env = { ...process.env, TIERS: job.with.tiers, GITHUB_OUTPUT: '/dev/stdout' };
    const output = execFileSync('bash', ['-c', `(${jobsOf('stages').list.steps[1].run}) | cat`], {
      env,
      encoding: 'utf8',
    });
    return JSON.parse(output.replace('stages=', ''));
  };
  const table = readFileSync('.ci/stages', 'utf8');
  const all = table.match(/^[a-z-]+/gm)!;
  expect(stagesOf(jobsOf('gate').test)).toEqual(table.match(/^[a-z-]+(?= +gate )/gm));
  expect(stagesOf(jobsOf('nightly').test)).toEqual(all);
  const searches = ['random', 'seed-ranges', 'fresh-seeds'];
  expect(stagesOf(jobsOf('release').test)).toEqual(all.filter((stage) => !searches.includes(stage)));
  expect(stagesOf(jobsOf('release').advisory)).toEqual(searches);
});

test('the image follows the packages, which follow the tests', () => {
  const { jobs } = parse(readFileSync(WORKFLOW, 'utf8'));
  expect([jobs.test.needs, jobs.packages.needs, jobs.image.needs]).toEqual(['version', 'test', 'packages']);
});

test('the tag must name the version', async () => {
  const { release } = await setUp('1.0.0');
  await release('check', 'v1.0.0');
  await expect(release('check', 'v1.0.1')).rejects.toThrow('package.json has 1.0.0');
});

test('a second run publishes what the first one failed to, but only from the same commit', async () => {
  const { broken, uploads, commit, release } = await setUp('1.0.0');
  broken.add('PUT client');
  await expect(release('publish', '.', 'client')).rejects.toThrow('500');
  expect(uploads).toEqual(['server latest 1.0.0']);
  broken.clear();
  await release('publish', '.', 'client');
  expect(await release('publish', 'client')).toBe('client@1.0.0 is already published.');
  commit('1.0.0');
  await expect(release('publish', '.', 'client')).rejects.toThrow('Release a new version');
  expect(uploads).toEqual(['server latest 1.0.0', 'client latest 1.0.0']);
});

test('prereleases and fixes of older versions do not become the latest', async () => {
  const { packages, uploads, commit, release } = await setUp('1.11.0-rc.1');
  packages.set('server', {
    versions: { '1.10.0': { name: 'server', version: '1.10.0' } },
    'dist-tags': { latest: '1.10.0' },
  });
  await release('publish', '.');
  expect(uploads).toEqual(['server next 1.11.0-rc.1']);
  commit('1.9.1');
  expect(await release('channel')).toBe('release-1.9');
  commit('1.11.0');
  expect(await release('channel')).toBe('latest');
});

test('a registry that fails is not taken for one without the version', async () => {
  const { broken, uploads, release } = await setUp('1.0.0');
  broken.add('GET server');
  await expect(release('publish', '.')).rejects.toThrow('cannot look up server@latest');
  expect(uploads).toEqual([]);
});
