/** The permissions of stored schedules. Storing one and each of its runs pass the same check. */
import type { RunResources, ScheduleCaller } from '../../features/stored-schedules/index.ts';
import { type Permissions, streamsOf } from './permissions.ts';

/** @throws LogError FORBIDDEN, TOPIC_NOT_FOUND */
export function expectMayRun(permissions: Permissions, { name, topic, key }: RunResources): void {
  permissions.expect('schedule', { name });
  permissions.expect('append', { topics: [{ name: topic }], streams: () => streamsOf([key]) });
}

export function scheduleCaller(permissions: Permissions): ScheduleCaller {
  const { author, rights } = permissions.principal;
  return {
    author,
    rights,
    expectMayRun: (run) => expectMayRun(permissions, run),
    deny: (right, on) => permissions.deny(right, on),
  };
}
