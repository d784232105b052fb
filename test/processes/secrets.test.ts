/**
 * What nodes and the command line write about their work has no secret and no part of a record: the log in its most
 * detailed form, metrics, errors, reports about a data directory.
 */
import { readdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, expect, test, vi } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import type { ExportedUser, NewToken } from '../../src/protocol/index.ts';
import { testCertificates } from '../support/certificates.ts';
import { logdrive } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { TestSigner } from '../support/test-signer.ts';
import { TestCluster } from './support/test-cluster.ts';

/** In every record, and in every secret that the test makes up. */
const MARKER = 'hidden-marker';
const RECORD = { key: MARKER, value: MARKER, headers: { [MARKER]: MARKER } };

afterEach(() => vi.unstubAllEnvs());

test('no secret and no record is in a log, a metric, an error or a report', async () => {
  await using certificates = await testCertificates({ all: '127.0.0.1' });
  const tlsDir = certificates.dirOf('all');
  // The smallest segments, so that a node soon needs a new file.
  const segments = ['--wal-segment-bytes', '4194304'];
  const flags = ['--log-level', 'debug', ...segments, '--tls-dir', tlsDir, '--tls-plaintext', 'yes'];
  await using cluster = await TestCluster.create({ flags });
  const [first, second, third] = cluster.nodes;
  const secrets = [MARKER, Buffer.from(MARKER).toString('base64').slice(0, 16)];
  secrets.push((await readFile(join(tlsDir, 'tls.key'), 'utf8')).split('\n')[1]!);
  const written: string[] = [];

  const owner = JSON.parse(await readFile(join(first!.dataDir, 'admin.json'), 'utf8')) as { readonly token: string };
  secrets.push(owner.token.slice(-20));
  const call = async (
    method: string,
    path: string,
    body?: unknown,
    { type = 'application/json', authorization = `Bearer ${owner.token}` } = {},
  ): Promise<string> => {
    const headers = { authorization, ...(body !== undefined && { 'content-type': type }) };
    const text = typeof body === 'string' || body === undefined ? body : JSON.stringify(body);
    const answer = await fetch(`http://${first!.address}${path}`, { method, headers, ...(text && { body: text }) });
    const result = await answer.text();
    if (!answer.ok) written.push(`${method} ${path.split('?')[0]} ${JSON.stringify([...answer.headers])} ${result}`);
    return result;
  };
  /** A change that later steps need. A node does not repeat it if the leader is deposed meanwhile. */
  const change = (method: string, path: string, body?: unknown): Promise<string> =>
    eventually(
      async () => {
        const result = await call(method, path, body);
        return !result.includes('"retriable":true') && result;
      },
      { what: `${method} ${path}` },
    );

  // Users, tokens and issuers.
  await change('PUT', '/v1/access/users/admin', { admin: true });
  const { token } = JSON.parse(await change('POST', '/v1/access/users/admin/tokens')) as NewToken;
  const { name, tokens, ...rights } = JSON.parse(await call('GET', '/v1/access/exports/admin')) as ExportedUser;
  secrets.push(token.slice(-43));
  for (const { hash, scram } of tokens) {
    secrets.push(hash, scram.salt);
    for (const { storedKey, serverKey } of [scram.sha256, scram.sha512]) secrets.push(storedKey, serverKey);
  }
  await call('PUT', `/v1/access/exports/${name}`, { ...rights, tokens });
  await call('PUT', `/v1/access/exports/${name}`, { ...rights, tokens: [{ ...tokens[0], hash: MARKER }] });
  const signer = new TestSigner();
  await call('PUT', '/v1/access/issuers/web', { iss: 'web', keys: [signer.publicKey], grants: [{ read: ['*'] }] });
  const { clusterId: aud } = JSON.parse(await call('GET', '/v1/cluster'));
  const [iat, sub] = [Math.floor(Date.now() / 1_000), 'u42'];
  const signed = [signer, new TestSigner()].flatMap((one) =>
    [60, -60].map((life) => one.sign({ iss: 'web', aud, sub, iat, exp: iat + life })),
  );
  const made = [MARKER, `ld_0123456789abcdef_${MARKER.padEnd(43, 'x')}`, `${token.slice(0, -1)}-`];
  for (const shown of [...signed, ...made]) {
    secrets.push(shown.slice(-20));
    await call('GET', '/v1/topics', undefined, { authorization: `Bearer ${shown}` });
    await connect(cluster.servers, { auth: { token: shown }, ca: certificates.ca }).then(
      (client) => client.close(),
      (error: Error) => written.push(error.message, String(error.cause)),
    );
  }
  const basic = btoa(`admin:${token}`);
  secrets.push(basic.slice(-20));
  await call('GET', '/v1/topics', undefined, { authorization: `Basic ${basic}` });

  // Records, whole and malformed.
  const records = '/v1/topics/orders/records';
  const lines = { type: 'application/x-ndjson' };
  await change('POST', '/v1/topics', { name: 'orders', replicas: 3 });
  await call('POST', records, { records: [RECORD] });
  await call('POST', records, `{"records": [{"value": "${MARKER}"`);
  await call('POST', records, { records: [{ value: { [MARKER]: 1 } }] });
  await call('POST', records, `${JSON.stringify(RECORD)}\n{"value": ${MARKER}}\n`, lines);
  await call('POST', records, JSON.stringify({ value: 'x', timestamp: MARKER }), lines);
  await call('GET', `/v1/topics/none/records?token=${MARKER}`);
  await call('GET', `${records}?token=${MARKER}&offset=${MARKER}`);
  const client = await connect(cluster.servers, { auth: { token }, ca: certificates.ca });
  await client.topic('orders', utf8).append(RECORD);
  for (const wrong of [MARKER, { value: MARKER }, { value: Buffer.from(''), headers: { x: [MARKER] } }]) {
    await client
      .topic('orders')
      .append(wrong as never)
      .catch((error: Error) => written.push(error.message));
  }
  await client.close();
  vi.stubEnv('LOGDRIVE_TOKEN', token).stubEnv('LOGDRIVE_CA', certificates.caFile);
  const env = { LOGDRIVE_SERVER: cluster.servers };
  const run = async (...words: readonly string[]): Promise<void> => {
    const { stdout, stderr } = await logdrive(words, { env, stdin: `{"value": "${MARKER}"\n${MARKER}` });
    written.push(`${words[0]}: ${stdout}${stderr}`);
  };
  await run('produce', 'orders', '--json');
  await run('consume', 'orders', '--token', MARKER);

  // A node with a damaged log, and one that loses its files.
  await third!.drain();
  const logs = join(third!.dataDir, 'logs');
  for (const log of await readdir(logs)) {
    for (const file of await readdir(join(logs, log))) {
      const path = join(logs, log, file);
      const bytes = await readFile(path).catch(() => Buffer.alloc(0));
      const at = bytes.indexOf(MARKER);
      if (at >= 0) await writeFile(path, bytes.fill('!', at, at + 1));
    }
  }
  await run('wal', 'verify', third!.dataDir);
  third!.start();
  await third!.ready();
  await rename(join(second!.dataDir, 'logs'), join(second!.dataDir, 'lost'));
  const value = `${MARKER} `.repeat(50_000);
  while (second!.isRunning) await call('POST', records, { records: [{ value }] });
  await rename(join(second!.dataDir, 'lost'), join(second!.dataDir, 'logs'));

  for (const what of ['ls', 'inspect', 'dump', 'verify']) await run('wal', what, first!.dataDir);
  await run('wal', 'dump', '--frames', '--output', 'json', first!.dataDir);
  await run('wal', 'diff', first!.dataDir, second!.dataDir);
  for (const words of ['topic info orders', 'user ls', 'user whoami', 'issuer ls', 'cluster info']) {
    await run(...words.split(' '));
  }
  written.push(await call('GET', '/metrics'), ...cluster.nodes.map(({ log }) => log));

  expect(written.join('\n')).toContain('storage failed; the process exits');
  const found = written.flatMap((text) => text.split('\n')).filter((line) => secrets.some((one) => line.includes(one)));
  expect(found).toEqual([]);
});
