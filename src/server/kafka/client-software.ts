/** What a client says about itself in ApiVersions. It only selects between answers that the operator has allowed. */
import type { Requests } from './wire/messages.ts';

export interface ClientSoftware {
  /** The name and version, or empty. KafkaJS sends neither. */
  readonly title: string;
  readonly family: 'librdkafka' | 'java' | 'other';
  /** Whether the client takes a new epoch within an abort without KIP-890, as librdkafka does from version 2. */
  readonly renewsEpoch: boolean;
}

export const UNKNOWN_SOFTWARE: ClientSoftware = { title: '', family: 'other', renewsEpoch: false };

const TITLE_CHARS_MAX = 200;
/**
 * Confluent's bindings for Go and .NET send the bare version of librdkafka. The others send their own version first,
 * and version 1 of the JavaScript binding has librdkafka 2.
 */
const LIBRDKAFKA_1 = /(rdkafka[- ]|^confluent-kafka-(go|dotnet) )v?1\./;

/** Returns undefined if the request names no software. */
export function softwareIn(request: Requests['ApiVersions']): ClientSoftware | undefined {
  const { clientSoftwareName: name, clientSoftwareVersion: version } = request;
  if (!name) return undefined;
  const title = `${name} ${version}`.slice(0, TITLE_CHARS_MAX);
  if (/rdkafka|^confluent-kafka/.test(title))
    return { title, family: 'librdkafka', renewsEpoch: !LIBRDKAFKA_1.test(title) };
  return { title, family: name === 'apache-kafka-java' ? 'java' : 'other', renewsEpoch: false };
}
