/** EKS Pod Identity, with a mock of its agent on loopback. The settings see no variable of this machine. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { S3Store } from '../../src/stores/s3/store.ts';
import { MockBucket, serve } from './support/mock-bucket.ts';
import { namesOf } from './support/objects.ts';
import { settingsOf } from './support/settings.ts';

const MINUTE_MS = 60_000;

function keysWith(fields: object): string {
  const Expiration = new Date(Date.now() + 20 * MINUTE_MS);
  return JSON.stringify({ AccessKeyId: 'id', SecretAccessKey: 'hush', Token: 'hush', Expiration, ...fields });
}

async function setUp(variables: object = {}) {
  const folder = mkdtempSync(join(tmpdir(), 'logdrive-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'token');
  writeFileSync(file, 'hush-1\n');
  const tokens: unknown[] = [];
  const agent = {
    answer: (response: ServerResponse): unknown => response.end(keysWith({ Token: `session-${tokens.length}` })),
  };
  const address = await serve(({ headers }, response) => {
    tokens.push(headers.authorization);
    agent.answer(response);
  });
  const bucket = await MockBucket.start();
  const env = {
    AWS_ENDPOINT_URL: bucket.endpoint,
    AWS_CONTAINER_CREDENTIALS_FULL_URI: `${address}/hush`,
    AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: file,
    ...variables,
  };
  const store = new S3Store(settingsOf('s3://backups', env), expect.unreachable);
  onTestFinished(() => store.close());
  /** Sends a request to the bucket. @returns its session token. */
  const session = async (): Promise<unknown> => {
    await namesOf(store.list());
    return bucket.requests.at(-1)!.headers['x-amz-security-token'];
  };
  return { agent, tokens, file, store, session };
}

test('requests share their keys, which are renewed with the current token', async () => {
  const { tokens, file, session } = await setUp();
  expect([...(await Promise.all([session(), session()])), await session()]).toEqual(Array(3).fill('session-1'));
  writeFileSync(file, 'hush-2');
  await sleep(5 * MINUTE_MS);
  expect(await session()).toBe('session-1');
  await sleep(1_000);
  expect([await session(), tokens]).toEqual(['session-2', ['hush-1', 'hush-2']]);
});

test('a silent agent delays no request, until the keys are about to expire', async () => {
  const { agent, session } = await setUp();
  await session();
  agent.answer = () => undefined;
  const waitMs = async (): Promise<number> => {
    const startMs = Date.now();
    expect(await session()).toBe('session-1');
    return Date.now() - startMs;
  };
  await sleep(18 * MINUTE_MS);
  expect(await waitMs()).toBeLessThan(1_000);
  await sleep(1.5 * MINUTE_MS);
  expect(await waitMs()).toBeGreaterThan(1_000);
});

test('keys bridge an outage of the agent until they expire', async () => {
  const { agent, session } = await setUp();
  const { answer } = agent;
  await session();
  agent.answer = (response) => response.destroy();
  await sleep(19 * MINUTE_MS);
  expect(await session()).toBe('session-1');
  await sleep(MINUTE_MS);
  await expect(session()).rejects.toMatchObject({ kind: 'unavailable' });
  agent.answer = answer;
  expect(await session()).toBe('session-11');
});

test.for<readonly [string, string, (response: ServerResponse) => unknown]>([
  ['status 403', 'refused', (response) => response.writeHead(403).end('hush')],
  ['status 307', 'refused', (response) => response.writeHead(307, { location: '/other' }).end()],
  ['not JSON', 'refused', (response) => response.end('hush')],
  ['no valid AccessKeyId', 'refused', (response) => response.end('null')],
  ['no valid Token', 'refused', (response) => response.end(keysWith({ Token: 'hush\nhush' }))],
  ['too large', 'refused', (response) => response.write('hush'.repeat(20_000))],
  ['status 503', 'unavailable', (response) => response.writeHead(503).end()],
  ['Expiration', 'unavailable', (response) => response.end(keysWith({ Expiration: new Date(0) }))],
  ['no response', 'unavailable', (response) => response.write('{')],
])('the error "%s" is %s, and quotes no secret', async ([cause, kind, answer]) => {
  const { agent, tokens, session } = await setUp();
  agent.answer = answer;
  const error = await session().catch((thrown: unknown) => thrown);
  expect(error).toMatchObject({ kind, message: expect.stringContaining(cause) });
  expect(inspect(error)).not.toContain('hush');
  expect(tokens).toHaveLength(kind === 'refused' ? 1 : 8);
});

test('closing the store ends a wait for the agent', async () => {
  const { agent, store, session } = await setUp();
  agent.answer = () => store.close();
  await expect(session()).rejects.toThrow('aborted');
});

test('other keys take precedence, and the token may be in a variable', async () => {
  const keys = await setUp({ AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'secret' });
  expect([await keys.session(), keys.tokens]).toEqual([undefined, []]);
  const inline = await setUp({
    AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: '',
    AWS_CONTAINER_AUTHORIZATION_TOKEN: 'Basic a',
  });
  expect([await inline.session(), inline.tokens]).toEqual(['session-1', ['Basic a']]);
});

test.for([
  [{ AWS_CONTAINER_CREDENTIALS_FULL_URI: '' }, 'the bucket needs keys'],
  [{ AWS_CONTAINER_CREDENTIALS_FULL_URI: '/keys' }, 'must be a URL'],
  [{ AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: 'no-such-file' }, 'AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE'],
  [{ AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: '', AWS_CONTAINER_AUTHORIZATION_TOKEN: 'a\nb' }, 'one line'],
] as const)('%j is refused before any request', async ([variables, cause]) => {
  await expect(setUp(variables)).rejects.toThrow(cause);
});
