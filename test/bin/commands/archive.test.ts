/** `logdrive archive` on real files. */
// @module-tag slow
import { mkdtempSync, readdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { claimName } from '../../../src/base/archive-claims.ts';
import { FolderStore } from '../../../src/stores/folder-store.ts';
import { serve } from '../../stores/support/mock-bucket.ts';
import { Command, logdrive } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';
import { putObject } from '../../tools/archive/support/objects.ts';

const CLUSTER_ID = 'c'.repeat(32);
let url: string;
let store: FolderStore;

beforeEach(async () => {
  url = mkdtempSync(join(tmpdir(), 'logdrive-archive-'));
  store = new FolderStore(join(url, CLUSTER_ID));
  await putObject(store, 0, 2);
  await putObject(store, 2, 6);
  await putObject(store, 0, 2, { partition: 1, mark: 'p' });
  writeFileSync(join(store.location, 'README'), 'foreign');
});
afterEach(() => rmSync(url, { recursive: true }));

async function archive(line: string, location = store.location) {
  const [command, ...words] = line.split(' ');
  const { code, stdout, stderr } = await logdrive(['archive', command!, location, ...words]);
  return { code, out: String(stdout), stderr };
}

test('ls shows each partition, and counts its gaps', async () => {
  await putObject(store, 8, 10);
  const { out } = await archive('ls');
  expect(out).toMatch(
    /^TOPIC +ID +PARTITION +FIRST +NEXT +OBJECTS +SIZE +GAPS\nt +7 +0 +0 +10 +3 .* 1\nt +7 +1 .* 0\n$/,
  );
});

describe('cat', () => {
  test.each([
    ['', '0 1 2 3 4 5 p0 p1'],
    [' -p 1', 'p0 p1'],
    [' -p 0 -o 3 -n 2', '3 4'],
    [' -o -1', '5 p1'],
    [' -n 7 -f %p:%o\\n', '0:0 0:1 0:2 0:3 0:4 0:5 1:0'],
    [' -n 0', ''],
    [' -o @1970-01-01T00:00:01.003Z', '4 5'],
  ])('t%s prints %s', async (flags, values) => {
    const { code, out } = await archive(`cat t${flags}`);
    expect([code, out.trim().replaceAll('\n', ' ')]).toEqual([0, values]);
  });

  test.each([
    ['u', 7, 'has no records of topic u'],
    ['t -p 2', 7, 'has no records of partition 2 of topic t'],
    ['t -p 0 -o 7', 7, 'end at offset 6, before 7'],
    ['t -o latest', 2, 'does not wait'],
    ['t --nulls', 2, '--nulls requires --json'],
  ])('%s fails', async (words, code, text) => {
    expect(await archive(`cat ${words}`)).toEqual({ code, out: '', stderr: expect.stringContaining(text) });
  });

  test('asks for the id of a name that several topics had', async () => {
    await putObject(store, 0, 2, { topicId: 20, mark: 'new' });
    expect(await archive('cat t')).toMatchObject({ code: 2, stderr: expect.stringContaining('--topic-id 7 or 20') });
    expect(await archive('cat t --topic-id 20')).toMatchObject({ code: 0, out: 'new0\nnew1\n' });
  });

  test('prints the records before a gap, and then fails', async () => {
    await putObject(store, 8, 10);
    const stderr = expect.stringContaining('no object has the offsets 6 to 7');
    expect(await archive('cat t -p 0 -o 4')).toEqual({ code: 1, out: '4\n5\n', stderr });
  });

  test('does not skip a partition whose objects are all unreadable', async () => {
    truncateSync(join(store.location, await putObject(store, 0, 2, { partition: 2 })), 9);
    expect(await archive('cat t')).toMatchObject({ code: 1, out: '', stderr: expect.stringContaining('are damaged') });
    expect(await archive('cat t -p 1')).toMatchObject({ code: 0, out: 'p0\np1\n' });
  });

  test('waits for a slow reader, and ends without an error when the pipe closes', async () => {
    await putObject(store, 6, 46, { valueBytes: 64 * 1024 });
    const command = new Command(['archive', 'cat', store.location, 't', '-p', '0']);
    const { stdout } = command.process;
    stdout.pause();
    await eventually(() => stdout.writableLength > 0, { what: 'a full pipe' });
    expect((await archive('verify --no-compare')).code).toBe(0);
    expect(stdout.writableLength).toBeLessThan(300_000);
    stdout.destroy(Object.assign(new Error('closed'), { code: 'EPIPE' }));
    expect(await command.finished()).toMatchObject({ code: 0, stderr: '' });
  });
});

test('verify reads all objects, and exits with 1 for gaps and damage', async () => {
  const sound = { code: 0, out: 'Read 3 objects of 2 partitions: no gap and no damage.\n' };
  expect(await archive('verify --no-compare')).toMatchObject(sound);
  const name = await putObject(store, 8, 10);
  writeFileSync(join(store.location, name), 'rot', { flag: 'r+' });
  const { code, out } = await archive('verify --no-compare');
  expect([code, ...out.split('\n')]).toEqual([
    1,
    'partition 0 of t: no object has the offsets 6 to 7',
    expect.stringMatching(new RegExp(`^partition 0 of t: the object with the offsets 8 to 9 is damaged: .*${name}`)),
    'Read 4 objects of 2 partitions: 2 problems.',
    '',
  ]);
  const { isSound, partitions } = JSON.parse((await archive('verify --no-compare --output json')).out);
  expect([isSound, partitions[0].damaged[0].name]).toEqual([false, name]);
});

test('release shows the claims, and removes them only with a confirmation', async () => {
  const others = readdirSync(store.location);
  const claim = (run: string): string => claimName({ disk: 'd'.repeat(32), run: run.repeat(16), count: 1, node: 'n1' });
  for (const run of 'ab') writeFileSync(join(store.location, claim(run)), '[]');
  const shown = { out: expect.stringContaining('claimed by more than one copy') };
  expect(await archive('release --dry-run -y')).toMatchObject({ code: 0, ...shown });
  expect(await archive('release')).toMatchObject({ code: 2, stderr: expect.stringContaining('requires --yes') });
  for (const [answer, code, left] of [['yes', 2, 2] as const, ['release', 0, 0] as const]) {
    const command = new Command(['archive', 'release', store.location]);
    Object.assign(command.process.stdin, { isTTY: true });
    await eventually(() => command.stderr.includes('Type "release"'), { what: 'the question' });
    command.process.stdin.write(`${answer}\n`);
    expect([(await command.finished()).code, readdirSync(store.location).length]).toEqual([code, others.length + left]);
  }
  expect(readdirSync(store.location)).toEqual(others);
  expect(await archive('release -y')).toMatchObject({ code: 7, stderr: expect.stringContaining('has no claims') });
});

describe('a location without the id of a cluster', () => {
  test.each(['ls', 'cat t', 'verify --no-compare', 'release -y'])(
    'makes %s name the clusters of a folder',
    async (line) => {
      expect(await archive(line, url)).toEqual({ code: 2, out: '', stderr: expect.stringContaining(store.location) });
      expect((await archive(line, join(url, 'e'.repeat(32)))).code).toBe(7);
    },
  );

  test('names the clusters of a bucket', async () => {
    const folders = ['backups', CLUSTER_ID].map(
      (name) => `<CommonPrefixes><Prefix>a/${name}/</Prefix></CommonPrefixes>`,
    );
    const endpoint = await serve((_, response) =>
      response.end(`<ListBucketResult>${folders.join('')}</ListBucketResult>`),
    );
    const env = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'secret' };
    const { code, stderr } = await logdrive(['archive', 'ls', 's3://acme/a/', '--s3-endpoint', endpoint], { env });
    expect([code, stderr.match(/s3:\S+/g)]).toEqual([2, ['s3://acme/a/', `s3://acme/a/${CLUSTER_ID}/`]]);
  });
});
