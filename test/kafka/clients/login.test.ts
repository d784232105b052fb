/** SASL_SSL with each mechanism, on a node that serves no anonymous client. */
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { Properties } from '../../../bench/kafka/apache-kafka.ts';
import { MEASURED, TIMING } from '../../support/measured.ts';
import { type ClientName, driverOf, HAS_CLIENTS, IDEMPOTENT, MAIN_CLIENTS, nameOf } from './drivers.ts';
import { bytesSentOn, type MeteredNode, startMeteredNode } from './metered-node.ts';

const CLIENTS: readonly ClientName[] = [...MAIN_CLIENTS, 'KafkaJS'];
const MECHANISMS = ['SCRAM-SHA-256', 'SCRAM-SHA-512', 'PLAIN', 'OAUTHBEARER'];
const TOKEN_MS = 20_000;
/** A node closes the connections of an expired token within a second. */
const CLOSING_MS = 2_000;

describe.skipIf(!HAS_CLIENTS).for(CLIENTS)('%s', (client) => {
  let node: MeteredNode;

  beforeAll(async () => {
    node = await startMeteredNode({ isSecure: true });
  });
  afterAll(() => node?.[Symbol.asyncDispose]());

  /** Creates a user that may use only the topic and the group of its name. */
  async function addUser(name: string): Promise<void> {
    await node.cluster.client.admin.ensureTopic({ name });
    await node.cluster.client.admin.setUser({ name, append: [name], read: [name], names: [name] });
  }

  /** Replaces the user's token file atomically. @returns its path. */
  function storeToken(user: string, token: string): string {
    const file = join(node.dir, `${user}.token`);
    writeFileSync(`${file}.new`, token);
    renameSync(`${file}.new`, file);
    return file;
  }

  const loginOf = (mechanism: string, user: string, token: string): Properties => ({
    'security.protocol': 'SASL_SSL',
    'ssl.ca.location': node.cluster.certificates!.caFile,
    'sasl.mechanism': mechanism,
    ...(mechanism === 'OAUTHBEARER'
      ? { 'token.file': storeToken(user, token) }
      : { 'sasl.username': user, 'sasl.password': token }),
  });

  test.for(MECHANISMS)('logs in with %s, until its token is deleted', async (mechanism) => {
    const { admin } = node.cluster.client;
    const name = nameOf(mechanism);
    await addUser(name);
    const { id, token } = await admin.createToken(name);
    const login = loginOf(mechanism, name, token);
    const run = driverOf(client, node);

    await run('produce', name, { ...IDEMPOTENT, ...login })
      .write(['key value'])
      .finish();
    const consumer = run('consume', name, { ...login, 'group.id': name });
    await consumer.until('the record', () => consumer.events('record').includes('0 0 key value'));
    await consumer.finish();

    await admin.deleteToken(name, id);
    expect(await run('consume', name, { ...login, 'group.id': name }).failure()).toMatch(/SASL.*authentication/i);
  });

  test('reauthenticates, and keeps its connection after its first token has expired', MEASURED, async () => {
    const { admin } = node.cluster.client;
    const name = `renewing-${node.sockets.length}`;
    await addUser(name);
    const lasting = await admin.createToken(name);
    const expiring = await admin.createToken(name, { expiresInMs: TOKEN_MS });
    const closedAtMs = Date.now() + TOKEN_MS + CLOSING_MS;
    const login = loginOf('OAUTHBEARER', name, expiring.token);
    const producer = driverOf(client, node)('produce', name, { ...IDEMPOTENT, ...login });
    let sent = 0;
    const send = async (value: string): Promise<void> => {
      producer.write([`${sent++} ${value}`]);
      await producer.until('an acknowledgment', () => producer.events('acked').length === sent);
    };
    await send('first');
    const firstSockets = [...node.sockets];

    storeToken(name, lasting.token);
    // Java and KafkaJS reauthenticate only when they have a request to send.
    while (Date.now() < closedAtMs) await send('meanwhile');
    const bytesBefore = bytesSentOn(firstSockets);
    await send('x'.repeat(10_000));

    // After a stall, the client is too late, and opens a new connection.
    expect(bytesSentOn(firstSockets) - bytesBefore, TIMING).toBeGreaterThan(10_000);
  });
});
