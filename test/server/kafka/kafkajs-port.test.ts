/** Which clients see one broker on the ordinary port. test/kafka/clients/faults.test.ts runs the real ones. */
import { expect, test } from 'vitest';
import { undecidedPort } from '../../../src/server/kafka/kafkajs-port.ts';
import type { Requests } from '../../../src/server/kafka/wire/messages.ts';

test.each([
  ['KafkaJS at first', 'ApiVersions 2, Metadata 6, FindCoordinator 2, Produce 7', 0, 'any'],
  ['KafkaJS after a reconnect', 'Produce 7, Metadata 6', 0, 'any'],
  ['the fetches of KafkaJS', 'Fetch 11', 3, 'any'],
  ['the metadata of Sarama 2.0', 'Metadata 6', 0, 'any'],
  ['the appends of Sarama 2.0', 'Produce 3', 3, 'any'],
  ['the coordinator of Sarama 2.1', 'FindCoordinator 2', 3, 'any'],
  ['the metadata of Sarama 1.0', 'Metadata 5', 3, 'leader'],
  ['kafka-go', 'ApiVersions 0, Metadata 6', 3, 'leader'],
  ['Java 2.3', 'ApiVersions 2, Metadata 8', 3, 'leader'],
  ['the appends of @platformatic/kafka', 'Produce 11', 3, 'leader'],
])('%s', (_client, requests, brokerId, servedBy) => {
  let port = undecidedPort('n3:9092');
  for (const request of requests.split(', ')) {
    const [name, version] = request.split(' ');
    port = port.changeFor?.({ name: name as keyof Requests, version: Number(version) }) ?? port;
  }
  expect([port.brokerIdOf('n3'), port.servedBy]).toEqual([brokerId, servedBy]);
});
