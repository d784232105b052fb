import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { PARTS_MAX, partSizesAt } from '../../src/stores/s3/part-sizes.ts';
import { settingsOf } from './support/settings.ts';

const KEYS = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'hush' };
const folder = mkdtempSync(join(tmpdir(), 'logdrive-'));
afterAll(() => rmSync(folder, { recursive: true }));

test.each([
  ['s3://shop', {}, 'https://shop.s3.us-east-1.amazonaws.com'],
  ['s3://shop', { AWS_DEFAULT_REGION: 'eu-west-1' }, 'https://shop.s3.eu-west-1.amazonaws.com'],
  ['s3://shop', { AWS_REGION: 'cn-north-1' }, 'https://shop.s3.cn-north-1.amazonaws.com.cn'],
  ['s3://shop.example', {}, 'https://s3.us-east-1.amazonaws.com/shop.example'],
  ['s3://shop', { AWS_ENDPOINT_URL: 'http://store:8333/' }, 'http://store:8333/shop'],
  ['s3://shop', { AWS_ENDPOINT_URL: 'http://a', AWS_ENDPOINT_URL_S3: 's3.example' }, 'https://s3.example/shop'],
  ['s3://shop', { AWS_ENDPOINT_URL: 'https://s3.example/shop' }, 'https://s3.example/shop'],
  ['s3://shop', { AWS_ENDPOINT_URL: 'https://shop' }, 'https://shop/shop'],
  ['s3://shop', { AWS_ENDPOINT_URL: 'https://{bucket}.s3.example' }, 'https://shop.s3.example'],
])('%s with %j is at %s', (location, env, url) => {
  expect(settingsOf(location, { ...KEYS, ...env }).bucketUrl).toBe(url);
});

test('a prefix ends with a slash, and flags win over variables', () => {
  const env = { ...KEYS, AWS_REGION: 'a', AWS_ENDPOINT_URL: 'http://a' };
  expect(settingsOf('s3://shop/a/b', env, { region: 'b', endpoint: 'http://b' })).toMatchObject({
    prefix: 'a/b/',
    region: 'b',
    bucketUrl: 'http://b/shop',
  });
  expect(settingsOf('S3://shop//', KEYS).prefix).toBe('');
});

test.each([
  ['s3://', KEYS, 's3://BUCKET/FOLDER/'],
  ['s3://id:hush@shop/', KEYS, 'without keys'],
  ['s3://shop/a?key=hush', KEYS, 'without keys'],
  ['s3://shop/a/../b', KEYS, '".."'],
  ['s3://shop', { ...KEYS, AWS_ENDPOINT_URL: 'https://id:hush@store' }, 'without keys'],
  ['s3://shop', { ...KEYS, AWS_ENDPOINT_URL: 'ftp://store' }, 'must be a URL'],
  ['s3://shop', { ...KEYS, AWS_REGION: 'a.example/' }, 'not the name of a region'],
  ['s3://shop', { ...KEYS, AWS_SESSION_TOKEN: 'hush\nhush' }, 'AWS_SESSION_TOKEN contains a space'],
  ['s3://shop', { AWS_SECRET_ACCESS_KEY: 'hush' }, 'AWS_ACCESS_KEY_ID is missing'],
  ['s3://shop', {}, 'the bucket needs keys'],
])('%s with %j is refused without quoting a key', (location, env, cause) => {
  expect(() => settingsOf(location, env)).toThrow(cause);
  expect(() => settingsOf(location, env)).not.toThrow('hush');
});

test('a credentials file has profiles, and is read again after a rotation', () => {
  mkdirSync(join(folder, '.aws'));
  const path = join(folder, '.aws/credentials');
  const lines = ['[default]', 'aws_access_key_id = one', 'aws_secret_access_key=a/b+c=', '# aws_session_token = old'];
  const other = [
    '[ backup ] ; comment',
    'AWS_ACCESS_KEY_ID="two"',
    'aws_secret_access_key = s',
    'aws_session_token = t',
  ];
  writeFileSync(path, `\ufeff${[...lines, ...other].join('\r\n')}`);
  const { credentials } = settingsOf('s3://shop', { HOME: folder });
  expect(credentials()).toEqual({ accessKeyId: 'one', secretAccessKey: 'a/b+c=' });
  expect(settingsOf('s3://shop', { ...KEYS, AWS_PROFILE: 'backup' }, { credentials: path }).credentials()).toEqual({
    accessKeyId: 'two',
    secretAccessKey: 's',
    sessionToken: 't',
  });
  expect(() => settingsOf('s3://shop', { AWS_SHARED_CREDENTIALS_FILE: path, AWS_PROFILE: 'x' })).toThrow('profile "x"');
  writeFileSync(path, 'export AWS_ACCESS_KEY_ID=three\nexport AWS_SECRET_ACCESS_KEY=new\n');
  expect(credentials()).toEqual({ accessKeyId: 'three', secretAccessKey: 'new' });
});

// https://docs.aws.amazon.com/AmazonS3/latest/userguide/qfacts.html
test.each(['s3.example', 'account.r2.cloudflarestorage.com'])(
  'parts at %s stay within the limits of S3, and hold 1 TiB',
  (host) => {
    const partBytes = partSizesAt(host);
    const sizes = Array.from({ length: PARTS_MAX }, (_, index) => partBytes(index));
    expect(PARTS_MAX).toBeLessThanOrEqual(10_000);
    expect(Math.min(...sizes)).toBeGreaterThanOrEqual(5 * 2 ** 20);
    expect(Math.max(...sizes)).toBeLessThanOrEqual(5 * 2 ** 30);
    expect(sizes.reduce((sum, size) => sum + size)).toBeGreaterThan(2 ** 40);
  },
);

test('the role of a profile gets a warning if other keys come first', () => {
  const AWS_CONFIG_FILE = join(folder, 'role-config');
  const AWS_SHARED_CREDENTIALS_FILE = join(folder, 'role-keys');
  writeFileSync(AWS_CONFIG_FILE, '[default]\nrole_arn = arn:aws:iam::1:role/archive\nsource_profile = default\n');
  writeFileSync(AWS_SHARED_CREDENTIALS_FILE, '[default]\naws_access_key_id = id\naws_secret_access_key = hush\n');
  const warnings: string[] = [];
  for (const keys of [KEYS, { AWS_SHARED_CREDENTIALS_FILE }, {}]) {
    settingsOf('s3://shop', { ...keys, AWS_CONFIG_FILE }, {}, (line) => warnings.push(line));
  }
  expect(warnings).toEqual([
    expect.stringMatching(/role_arn of profile "default" .* is not used, because the keys of AWS_ACCESS_KEY_ID/),
    expect.stringContaining(`the keys of ${AWS_SHARED_CREDENTIALS_FILE} come first`),
  ]);
});

test('the region and endpoint of a profile change no destination, and get a warning unless others are given', () => {
  const AWS_CONFIG_FILE = join(folder, 'config');
  writeFileSync(AWS_CONFIG_FILE, '[profile backup]\nregion = eu-central-1\nendpoint_url = https://s3.example\n');
  const warnings: string[] = [];
  const env = { ...KEYS, AWS_CONFIG_FILE, AWS_PROFILE: 'backup' };
  const { bucketUrl } = settingsOf('s3://shop', env, {}, (line) => warnings.push(line));
  expect(bucketUrl).toBe('https://shop.s3.us-east-1.amazonaws.com');
  const place = `of profile "backup" in ${AWS_CONFIG_FILE} is not used`;
  expect(warnings).toEqual([
    `The setting region ${place}, so requests are signed for us-east-1. Set --region.`,
    `The setting endpoint_url ${place}, so requests go to Amazon S3. Set --endpoint.`,
  ]);
  expect(settingsOf('s3://shop', env, { region: 'b', endpoint: 'http://b' }).bucketUrl).toBe('http://b/shop');
});

test.each([
  [{ encryption: 'aes' }, '--encryption must be one of'],
  [{ encryption: 'AES256', kmsKey: 'alias/a' }, '--kmsKey needs a KMS encryption'],
  [{ encryption: 'aws:kms', kmsKey: 'a\nb' }, '--kmsKey must be'],
])('%j is refused', (options, cause) => {
  expect(() => settingsOf('s3://shop', KEYS, options)).toThrow(cause);
});
