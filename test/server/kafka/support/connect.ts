/** Nodes with the listener, and connections to them. All of them end with the test. */
import { createHash, createHmac, pbkdf2Sync } from 'node:crypto';
import { once } from 'node:events';
import net from 'node:net';
import tls from 'node:tls';
import { expect, onTestFinished } from 'vitest';
import { parseAddress } from '../../../../src/config/config.ts';
import { encodeAssignment } from '../../../../src/features/groups/kafka-classic/member-format.ts';
import { type Broker, type BrokerConfig, type Client, createBroker } from '../../../../src/index.ts';
import type { Rights } from '../../../../src/protocol/index.ts';
import { createLogger } from '../../../../src/server/index.ts';
import { eventually } from '../../../support/eventually.ts';
import { joinRequest } from './requests.ts';
import { type Message, Wire } from './wire.ts';

export async function connectTo(address: string, ca?: string): Promise<Wire> {
  const target = parseAddress(address);
  const socket = ca === undefined ? net.connect(target) : tls.connect({ ...target, ca });
  const wire = new Wire(
    (bytes) => socket.write(bytes),
    () => socket.end(),
  );
  socket.setNoDelay(true);
  socket.on('data', (chunk: Buffer) => wire.onData(chunk));
  socket.on('error', () => socket.destroy()).on('close', () => wire.onClose());
  onTestFinished(() => void socket.destroy());
  await once(socket, ca === undefined ? 'connect' : 'secureConnect');
  return wire;
}

export interface KafkaNode {
  readonly broker: Broker;
  readonly client: Client;
  /** The warnings and errors so far. */
  log(): string;
  connect(ca?: string): Promise<Wire>;
  /** Creates a user, and returns its token. */
  addUser(name: string, rights: Rights & { quota?: object }): Promise<string>;
  connectAs(name: string, rights: Rights & { quota?: object }): Promise<Wire>;
}

/** One node with the topic `orders`. */
export async function startNode(config: BrokerConfig = {}): Promise<KafkaNode> {
  const lines: string[] = [];
  const logger = createLogger({ level: 'warn', isPretty: false, stream: { write: (line) => lines.push(line) } });
  const kafka = { listen: '127.0.0.1:0', ...config.kafka };
  const broker = await createBroker({ storage: 'memory', listen: false, logger, ...config, kafka });
  onTestFinished(async () => {
    await broker.stop();
    expect(lines.filter((line) => line.includes('internal error'))).toEqual([]);
  });
  await broker.ready();
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders' });
  const connect = (ca?: string) => connectTo(broker.kafkaAddress!.replace(/^[^:]+/, '127.0.0.1'), ca);
  const addUser = async (name: string, rights: Rights & { quota?: object }) => {
    await client.admin.setUser({ name, ...rights });
    return (await client.admin.createToken(name)).token;
  };
  const connectAs = async (name: string, rights: Rights & { quota?: object }) => {
    const [token, wire] = [await addUser(name, rights), await connect()];
    expect(await scram(wire, name, token)).toMatchObject({ errorCode: 0 });
    return wire;
  };
  return { broker, client, log: () => lines.join(''), connect, addUser, connectAs };
}

/** Logs in, and checks the server's signature. @returns the last response, with the server's challenge. */
export async function scram(wire: Wire, user: string, password: string, bits = 256, version = 1): Promise<Message> {
  const hash = `sha${bits}`;
  const hmac = (key: Buffer, text: string) => createHmac(hash, key).update(text).digest();
  const send = async (text: string) =>
    version === 0
      ? { errorCode: 0, authBytes: await wire.exchange(Buffer.from(text)) }
      : await wire.ask('SaslAuthenticate', { authBytes: Buffer.from(text) });
  await wire.ask('SaslHandshake', { mechanism: `SCRAM-SHA-${bits}` }, version);
  const first = `n=${user},r=abc`;
  const challenge = Buffer.from((await send(`n,,${first}`)).authBytes).toString();
  const [nonce, salt, iterations] = challenge.split(',').map((each) => each.slice(2));
  const salted = pbkdf2Sync(password, Buffer.from(salt!, 'base64'), Number(iterations), bits / 8, hash);
  const [key, signed] = [hmac(salted, 'Client Key'), `${first},${challenge},c=biws,r=${nonce}`];
  const signature = hmac(createHash(hash).update(key).digest(), signed);
  const proof = Buffer.from(key.map((byte, at) => byte ^ signature[at]!)).toString('base64');
  const response = await send(`c=biws,r=${nonce},p=${proof}`);
  const expected = response.errorCode === 0 ? `v=${hmac(hmac(salted, 'Server Key'), signed).toString('base64')}` : '';
  expect(Buffer.from(response.authBytes).toString()).toBe(expected);
  return { ...response, challenge };
}

/** Waits until this node serves the group. */
export async function coordinates(wire: Wire, group: string): Promise<void> {
  await wire.ask('FindCoordinator', { key: group }, 3);
  const isServed = async () => (await wire.ask('DescribeGroups', { groups: [group] })).groups[0].errorCode === 0;
  await eventually(isServed, { what: `the coordinator of ${group}` });
}

/** Becomes the only member of a group, with partition 0 of the topic. @returns the fields of its heartbeats. */
export async function joinAlone(wire: Wire, groupId: string, topic: string, more: object = {}): Promise<Message> {
  await coordinates(wire, groupId);
  const { memberId, generationId } = await wire.ask('JoinGroup', { ...joinRequest(groupId, [topic]), ...more });
  const member = { groupId, memberId, generationId };
  const assignments = [{ memberId, assignment: encodeAssignment([{ topic, partitions: [0] }]) }];
  expect(await wire.ask('SyncGroup', { ...member, assignments })).toMatchObject({ errorCode: 0 });
  return member;
}
