/** The S3 store and its repository under the rules of each provider, as a mock applies them. */
// @module-tag slow
import { randomBytes } from 'node:crypto';
import { describe, expect, onTestFinished, test } from 'vitest';
import { nodePlatform, utf8 } from '../../src/client/index.ts';
import { partSizesAt } from '../../src/stores/s3/part-sizes.ts';
import { S3Store } from '../../src/stores/s3/store.ts';
import { listPoints } from '../../src/tools/backup/repository/points.ts';
import { RepositoryWriter } from '../../src/tools/backup/repository/repository-writer.ts';
import { restorePoint } from '../../src/tools/backup/repository/restore-point.ts';
import { DAY_MS, listOf, Scene } from '../tools/backup/support/scene.ts';
import { MockBucket, type Rules } from './support/mock-bucket.ts';
import { namesOf, put } from './support/objects.ts';
import { settingsOf } from './support/settings.ts';

const R2: Rules = { needsEqualParts: true, limitsWrites: true };
const GOOGLE: Rules = { ignoresCondition: true, refusesUploadCondition: true, needsLength: true, limitsWrites: true };
const PROVIDERS: readonly (readonly [name: string, rules: Rules, warning?: string])[] = [
  ['Amazon with Object Lock', { needsChecksum: true }],
  ['Amazon with a policy that demands conditions', { needsCondition: true }],
  ['R2', R2],
  ['R2 with a bucket lock', { ...R2, lockMs: 5 * DAY_MS }, 'may ignore conditional writes'],
  ['Google', GOOGLE, 'ignores conditional writes'],
  ['Google with a bucket lock', { ...GOOGLE, lockMs: 5 * DAY_MS }, 'may ignore conditional writes'],
  ['Backblaze with Object Lock', { refusesCondition: true, needsChecksum: true }, 'refuses conditional writes'],
  ['MinIO', { listsUploadsByKey: true }],
];
/** With the parts of open(), this is large enough for parts to grow. */
const LARGE = randomBytes(40_000);

/** Scales uploads down: a part of 16 MiB has 2 KiB, and stands for 1,000 parts. */
function open(bucket: MockBucket, { folder = 'prod', isR2 = bucket.rules.needsEqualParts === true } = {}) {
  const env = { AWS_ENDPOINT_URL: bucket.endpoint, AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'secret' };
  const settings = settingsOf(`s3://backups/${folder}`, env);
  const sizes = isR2 ? partSizesAt('account.eu.r2.cloudflarestorage.com') : settings.partBytes;
  const partBytes = (index: number): number => sizes(index * 1_000) / 2 ** 13;
  const warnings: string[] = [];
  const store = new S3Store({ ...settings, partBytes }, (line) => warnings.push(line));
  onTestFinished(() => store.close());
  return { store, warnings };
}

describe.for(PROVIDERS)('%s', ([, rules, warning]) => {
  test('no writer replaces an object that appeared while it was writing', async () => {
    const bucket = await MockBucket.start(rules);
    const { store, warnings } = open(bucket);
    for (const [name, bytes] of Object.entries({ large: LARGE, small: LARGE.subarray(0, 9) })) {
      const late = [await open(bucket).store.create(name), await store.create(name)];
      for (const writer of late) await writer.write(Buffer.alloc(bytes.length));
      await put(store, name, bytes);
      for (const writer of late) await expect(writer.commit()).rejects.toMatchObject({ kind: 'exists' });
      expect((await store.read(name, 0, bytes.length)).equals(bytes)).toBe(true);
    }
    bucket.requests.length = 0;
    await put(store, 'later', 'x');
    const isEnforced = warning === undefined;
    expect(bucket.requests.map(({ kind }) => kind)).toEqual(isEnforced ? ['put'] : ['list', 'put']);
    expect(warnings).toEqual(warning === undefined ? [] : [expect.stringContaining(warning)]);
  });

  test('the uploads of a killed writer are removed, and those in other folders stay', async () => {
    const bucket = await MockBucket.start(rules);
    for (const folder of ['prod', 'prod/inner', 'other'])
      await (await open(bucket, { folder }).store.create('a')).write(LARGE);
    for await (const partial of open(bucket).store.listPartial()) await partial.remove();
    expect([...bucket.uploads.values()].map(({ key }) => key)).toEqual(['prod/inner/a', 'other/a']);
  });

  test('backups survive lost responses, expire as soon as the store lets them, and restore', async () => {
    await using scene = await Scene.start();
    const { source, target, report, lines } = scene;
    const bucket = await MockBucket.start(rules);
    const { store } = open(bucket);
    const values: string[] = [];
    bucket.nowMs = () => Date.now() + values.length * DAY_MS;
    const env = { ...nodePlatform, clock: { ...nodePlatform.clock, nowMs: bucket.nowMs } };
    await source.admin.createTopic({ name: 'log' });
    for (let day = 0; day < 8; day++) {
      values.push(randomBytes(day === 2 ? 20_000 : 1).toString('base64'));
      await source.topic('log', utf8).append({ value: values[day]! });
      bucket.losesResponseOf = day % 2 === 0 ? 'put' : 'complete';
      await new RepositoryWriter({ env, store, topics: [], report, keepMs: DAY_MS }).save(source);
    }
    const isLocked = rules.lockMs !== undefined;
    expect((await listPoints(store)).map(({ problem }) => problem)).toEqual([undefined, undefined, undefined]);
    expect([bucket.objects.size, bucket.uploads.size]).toEqual([2 * (isLocked ? 5 : 3), 0]);
    expect(lines.some((line) => /stay for now.*ObjectLocked/.test(line))).toBe(isLocked);
    await restorePoint({
      client: target,
      report,
      store,
      atMs: Number.POSITIVE_INFINITY,
      topics: [],
      withoutUsers: false,
    });
    const restored = await listOf(target.topic('log', utf8).subscribe({ from: 'earliest', to: 'tail' }));
    expect(restored.map(({ value }) => value)).toEqual(values);
  });
});

test('R2 would refuse the parts that other stores get', async () => {
  const { store } = open(await MockBucket.start(R2), { isR2: false });
  await expect(put(store, 'a', LARGE)).rejects.toThrow('InvalidPart');
  expect(await namesOf(store.list())).toEqual([]);
});

test('a store that refuses conditions only for uploads still gets them with small objects', async () => {
  const bucket = await MockBucket.start({ refusesUploadCondition: true });
  const { store, warnings } = open(bucket);
  await put(store, 'a', LARGE);
  const results = await Promise.allSettled([put(store, 'b', 'x'), put(store, 'b', 'y')]);
  expect([results.map(({ status }) => status).sort(), warnings]).toEqual([['fulfilled', 'rejected'], []]);
});

test('a store that begins to refuse conditions keeps its objects, and gets the warning', async () => {
  const bucket = await MockBucket.start();
  const { store, warnings } = open(bucket);
  await put(store, 'a', 'x');
  bucket.rules = { refusesCondition: true };
  await expect(put(store, 'a', 'y')).rejects.toMatchObject({ kind: 'exists' });
  await put(store, 'b', 'y');
  expect(warnings).toEqual([expect.stringContaining('refuses conditional writes')]);
});

test('keys that are limited to a folder at MinIO find no uploads, and no error', async () => {
  const bucket = await MockBucket.start({ listsUploadsByKey: true, needsPrefix: true });
  expect([await namesOf(open(bucket).store.listPartial()), bucket.requests.length]).toEqual([[], 2]);
});
