/** The Kafka port of a node with certificates, and the mechanisms that send a token. */
// @module-tag slow
import { afterAll, beforeAll, expect, test } from 'vitest';
import { checkKafka, checkSharedPort } from '../../../bin/commands/doctor/kafka-check.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { type TestCertificates, testCertificates } from '../../support/certificates.ts';
import { eventually } from '../../support/eventually.ts';
import { freePorts } from '../../support/free-ports.ts';
import { type KafkaNode, startNode } from '../kafka/support/connect.ts';
import { fetchFrom, fetchRequest } from '../kafka/support/requests.ts';
import { Disconnected } from '../kafka/support/wire.ts';

const MESSAGES = {
  PLAIN: (token: string) => `\0root\0${token}`,
  OAUTHBEARER: (token: string) => `n,a=root,\x01auth=Bearer ${token}\x01key=value\x01\x01`,
};

let certificates: TestCertificates;
beforeAll(async () => {
  certificates = await testCertificates({ n1: '127.0.0.1' });
});
afterAll(() => certificates[Symbol.asyncDispose]());

/** A login that stalls is disconnected, and is then repeated. */
function logIn({ connect }: KafkaNode, mechanism: string, message: string) {
  const once = async () => {
    const wire = await connect(certificates.ca);
    await wire.ask('SaslHandshake', { mechanism });
    return { wire, ...(await wire.ask('SaslAuthenticate', { authBytes: Buffer.from(message) })) };
  };
  return eventually(() => once().catch(() => undefined), { what: 'the verdict on a login' });
}

test.each(Object.entries(MESSAGES))('%s takes a token, and never logs one', async (mechanism, messageOf) => {
  const node = await startNode({ tls: { dir: certificates.dirOf('n1') } });
  const token = await node.addUser('root', { admin: true });
  const { wire } = await logIn(node, mechanism, messageOf(token));
  expect(await fetchFrom(wire, 'orders')).toMatchObject({ errorCode: 0 });
  for (const message of [messageOf(`${token}x`), messageOf(''), token]) {
    expect((await logIn(node, mechanism, message)).errorCode).toBe(CODES.SASL_AUTHENTICATION_FAILED);
  }
  expect(node.log()).not.toContain(token);
});

test('the connection goes on after a large response that ends with its records', async () => {
  const node = await startNode({ tls: { dir: certificates.dirOf('n1') } });
  const { wire } = await logIn(node, 'PLAIN', MESSAGES.PLAIN(await node.addUser('root', { admin: true })));
  await node.client.topic('orders').append({ value: new Uint8Array(500_000) });
  for (const version of [4, 11, 12]) {
    const { responses } = await wire.ask('Fetch', fetchRequest('orders', 0), version);
    expect(responses[0].partitions[0].records.length).toBeGreaterThan(500_000);
  }
});

test('a plain connection is closed, and the log names the setting', async () => {
  const { connect, log } = await startNode({ tls: { dir: certificates.dirOf('n1') } });
  const isRefused = async () => {
    await expect((await connect()).ask('ApiVersions')).rejects.toThrow(Disconnected);
    return log().includes('Set security.protocol to SASL_SSL');
  };
  await eventually(isRefused, { what: 'the reason in the log' });
});

test('doctor names each node that Kafka clients cannot use', async () => {
  const start = async (dir: string) => (await startNode({ tls: { dir } })).broker.kafkaAddress!;
  const addresses = [
    await start(certificates.dirOf('n1')),
    await start(await certificates.addNode('n2', ['n2.invalid'])),
    `127.0.0.1:${(await freePorts(1))[0]}`,
    undefined,
  ];
  const nodes = addresses.map((kafkaAddress, at) => ({
    id: `n${at + 1}`,
    isUp: true,
    url: 'wss://node',
    kafkaAddress,
  }));
  const found = async (some: typeof nodes) => (await checkKafka(some)).map((finding) => finding.found);
  await expect
    .poll(() => found(nodes))
    .toEqual([
      `n2 advertises ${addresses[1]}, which its certificate does not name`,
      `n3 advertises ${addresses[2]}, which cannot be reached from here (ECONNREFUSED)`,
      'n4 has none',
    ]);
  expect(await found([nodes[0]!, { ...nodes[0]!, id: 'n5' }])).toContain(`n1 advertises ${addresses[0]}, as n5 does`);
  expect(await found(nodes.slice(3))).toEqual([]);
  const shared = nodes.map(({ kafkaAddress, ...node }) => ({ ...node, kafkaSharedAddress: kafkaAddress }));
  expect((await checkSharedPort(shared)).map((finding) => finding.found)).toEqual(await found(nodes));
  expect(await checkSharedPort(nodes)).toEqual([]);
});
