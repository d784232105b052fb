/**
 * When a leader moves, KafkaJS repeats a `send()` only to the brokers that have not answered it yet, and so loses the
 * records of the moved partition. The ordinary port therefore shows it one broker, as the shared port does.
 *
 * KafkaJS does not name itself, so the versions of its requests identify it. Invariant: a client that was shown one
 * broker is served by any node on all its connections, because it knows no other broker. That includes Sarama with the
 * version 2.0, which asks for metadata as KafkaJS does, and sends older versions of the other requests.
 */
import { type KafkaPort, ORDINARY_PORT, sharedPort } from './ports.ts';
import type { Requests } from './wire/messages.ts';

type Versions = Partial<Record<keyof Requests, number>>;

/** KafkaJS sends ApiVersions only on its first connection. */
const IDENTIFYING: Versions = { ApiVersions: 2, Metadata: 6 };
const NEWEST: Versions = { Produce: 7, Fetch: 11 };

/** Returns the ordinary port for a client that is not known yet. @param address The advertised host:port. */
export function undecidedPort(address: string): KafkaPort {
  return {
    ...ORDINARY_PORT,
    servedBy: 'any',
    changeFor({ name, version }) {
      if (version === IDENTIFYING[name]) return { ...sharedPort(address), changeFor: forOtherClient };
      return forOtherClient({ name, version });
    },
  };
}

/** Other clients also send version 2 of ApiVersions, but then ask for another version of Metadata. */
const forOtherClient: NonNullable<KafkaPort['changeFor']> = ({ name, version }) => {
  const isOther = version !== (IDENTIFYING[name] ?? version) || version > (NEWEST[name] ?? version);
  return isOther ? ORDINARY_PORT : undefined;
};
