/**
 * Roles and proxies, with AWS's real credential providers. Every service is a mock on loopback, and the settings see no
 * variable of this machine. An invalid endpoint mode makes the providers fail instead of using a default address.
 */
// @module-tag slow
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import type { S3Options } from '../../src/stores/s3/options.ts';
import { S3_TIMING } from '../../src/stores/s3/requests.ts';
import { S3Store } from '../../src/stores/s3/store.ts';
import { eventually } from '../support/eventually.ts';
import { MockBucket, serve } from './support/mock-bucket.ts';
import { namesOf } from './support/objects.ts';
import { settingsOf } from './support/settings.ts';

const ROLE = 'arn:aws:iam::000000000000:role/backup';
const KEYS = { AccessKeyId: 'ROLEKEY', SecretAccessKey: 'hush', Expiration: '2999-01-01T00:00:00Z' };
const AS_JSON = JSON.stringify({ Code: 'Success', Version: 1, ...KEYS, Token: 'session', SessionToken: 'session' });

const tag = (name: string, content: string): string => `<${name}>${content}</${name}>`;
const FIELDS = Object.entries({ ...KEYS, SessionToken: 'session' }).map(([name, text]) => tag(name, text));
const RESULT = tag('AssumeRoleWithWebIdentityResult', tag('Credentials', FIELDS.join('')));
const AS_XML = tag('AssumeRoleWithWebIdentityResponse', RESULT);

async function setUp() {
  const home = mkdtempSync(join(tmpdir(), 'logdrive-'));
  onTestFinished(() => rmSync(home, { recursive: true }));
  mkdirSync(join(home, '.aws'));
  const write = (name: string, text: string): string => {
    writeFileSync(join(home, name), text);
    return join(home, name);
  };
  const state = { asked: [] as string[], warnings: [] as string[], sts: 'answers' as 'answers' | 'refuses' | 'hangs' };
  const sts = await serve((_, response) => {
    state.asked.push('sts');
    const refusal = tag('ErrorResponse', tag('Error', tag('Code', 'AccessDenied') + tag('Message', 'not trusted')));
    if (state.sts === 'refuses') response.writeHead(403).end(refusal);
    if (state.sts === 'answers') response.end(AS_XML);
  });
  const metadata = await serve(({ url }, response) => {
    state.asked.push('metadata');
    response.end(url!.endsWith('/token') ? 'token' : url!.endsWith('credentials/') ? 'backup' : AS_JSON);
  });
  const proxy = await serve(({ method }, response) => {
    state.asked.push(method === 'POST' ? 'proxy for sts' : 'proxy for the bucket');
    response.end(method === 'POST' ? AS_XML : '<ListBucketResult/>');
  });
  const bucket = await MockBucket.start();
  const configure = (profile: string): string =>
    write('.aws/config', `[default]\nec2_metadata_service_endpoint = ${metadata}\n${profile}\n`);
  configure('');
  const open = (variables: object, options: S3Options = {}): S3Store => {
    const endpoints = { AWS_ENDPOINT_URL: sts, AWS_ENDPOINT_URL_STS: sts, AWS_ENDPOINT_URL_S3: bucket.endpoint };
    const env = { PATH: process.env.PATH, HOME: home, AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE: 'none', ...endpoints };
    const settings = settingsOf('s3://b', { ...env, ...variables }, options, (line) => state.warnings.push(line));
    const store = new S3Store(settings, expect.unreachable, { ...S3_TIMING, pausesMs: [] });
    onTestFinished(() => store.close());
    return store;
  };
  /** Sends a request to the bucket. @returns the id of the key that has signed it. */
  const keyOf = async (store: S3Store): Promise<string> => {
    await namesOf(store.list());
    return /Credential=(\w+)/.exec(bucket.requests.at(-1)!.headers.authorization!)![1]!;
  };
  const webIdentity = { AWS_ROLE_ARN: ROLE, AWS_WEB_IDENTITY_TOKEN_FILE: write('token', 'hush') };
  return Object.assign(state, { write, configure, open, keyOf, metadata, proxy, bucket, webIdentity });
}

test('a web identity gives keys, which all requests share, unless there are stored keys', async () => {
  const { open, keyOf, asked, webIdentity } = await setUp();
  expect(await keyOf(open({ ...webIdentity, AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 's' }))).toBe('id');
  const store = open(webIdentity);
  expect(asked).toEqual([]);
  expect([...(await Promise.all([keyOf(store), keyOf(store)])), await keyOf(store)]).toEqual(Array(3).fill('ROLEKEY'));
  expect(asked).toEqual(['sts']);
});

test('a program of the profile gives keys, also beside a credentials file with other profiles', async () => {
  const { open, keyOf, write, configure } = await setUp();
  write('.aws/credentials', '[other]\naws_access_key_id = id\naws_secret_access_key = s\n');
  configure(`credential_process = cat ${write('keys.json', AS_JSON)}`);
  expect(await keyOf(open({}))).toBe('ROLEKEY');
});

test('the metadata service gives keys if a setting asks for it, or a variable names it', async () => {
  const { open, keyOf, metadata } = await setUp();
  expect(await keyOf(open({}, { instanceRole: true }))).toBe('ROLEKEY');
  expect(await keyOf(open({ AWS_EC2_METADATA_SERVICE_ENDPOINT: metadata }))).toBe('ROLEKEY');
});

test('nothing else leads to the metadata service', async () => {
  const { open, keyOf, configure, metadata, asked } = await setUp();
  const disabled = { AWS_EC2_METADATA_DISABLED: 'true', AWS_EC2_METADATA_SERVICE_ENDPOINT: metadata };
  expect(() => open({})).toThrow('the bucket needs keys');
  expect(() => open(disabled)).toThrow('the bucket needs keys');
  expect(() => open(disabled, { instanceRole: true })).toThrow('contradicts AWS_EC2_METADATA_DISABLED');
  const fromInstance = `role_arn = ${ROLE}\ncredential_source = Ec2InstanceMetadata`;
  configure(fromInstance);
  expect(() => open({})).toThrow('set --instanceRole');
  const indirect = `role_arn = ${ROLE}\nsource_profile = base\n[profile base]\n${fromInstance}`;
  for (const profile of ['credential_process = false', indirect]) {
    configure(profile);
    await expect(keyOf(open({}))).rejects.toThrow("got no keys from AWS's credential providers");
  }
  expect(asked).toEqual([]);
});

test('a refused role is reported with its cause, and closing the store ends a wait for keys', async () => {
  const setup = await setUp();
  const { open, keyOf, asked, webIdentity } = setup;
  setup.sts = 'refuses';
  const refusal = { kind: 'refused', message: expect.stringContaining('(AWS_WEB_IDENTITY_TOKEN_FILE): not trusted') };
  await expect(keyOf(open(webIdentity))).rejects.toMatchObject(refusal);
  setup.sts = 'hangs';
  const store = open(webIdentity);
  const failure = expect(keyOf(store)).rejects.toThrow('aborted');
  await eventually(() => asked.length === 2, { what: 'the second request' });
  await store.close();
  await failure;
});

test('with NODE_USE_ENV_PROXY, requests use the proxy', async () => {
  const { open, proxy, asked, warnings, bucket, webIdentity } = await setUp();
  const keys = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 's', HTTP_PROXY: proxy };
  await namesOf(open(keys).list());
  await namesOf(open({ ...keys, NODE_USE_ENV_PROXY: '1', NO_PROXY: '127.0.0.1' }).list());
  expect([asked, bucket.requests.length]).toEqual([[], 2]);
  await namesOf(open({ ...webIdentity, HTTP_PROXY: proxy, NODE_USE_ENV_PROXY: '1' }).list());
  expect([asked, warnings.at(-1)]).toEqual([['proxy for sts', 'proxy for the bucket'], undefined]);
});

test('no error quotes the password of a proxy that refuses a tunnel', async () => {
  const { open, webIdentity } = await setUp();
  const proxy = createServer((socket) => {
    socket.on('error', () => socket.destroy()).once('data', () => socket.end('HTTP/1.1 407 Denied\r\n\r\n'));
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void proxy.close());
  const host = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const endpoints = { AWS_ENDPOINT_URL_S3: `https://${host}`, AWS_ENDPOINT_URL_STS: `https://${host}` };
  const route = { ...endpoints, NODE_USE_ENV_PROXY: '1', HTTPS_PROXY: `http://ann:hunter2@${host}` };
  for (const keys of [{ AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 's' }, webIdentity]) {
    const error = await namesOf(open({ ...keys, ...route }).list()).catch((failure: unknown) => failure);
    expect.soft(inspect(error, { depth: 9 })).not.toContain('hunter2');
    expect.soft(String(error)).toContain(`via http://${host}/: HTTP/1.1 407`);
  }
});
