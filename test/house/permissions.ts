/** What permissions mean, for docs/security.md and the OpenAPI document. */
import type { Permission } from '../../src/protocol/index.ts';

/** What an operation needs of its caller. Administrators may do everything. */
export const PERMISSIONS: Readonly<Record<Permission, string>> = {
  anyone: 'nothing',
  listed: 'nothing; the response lists only what the caller may access',
  find: 'any permission on the topic or its streams, or `monitor`',
  describe: 'any permission on the topic, or `monitor`',
  append: '`append` on the topic, or on the streams that the request names',
  read: '`read` on the topic, or on the stream that the request names',
  work: '`work` on the topic',
  jobs: '`jobs` or `work` on the topic; `work` to drop jobs without an id or name',
  redrive: '`work` or `manage` on the topic; `manage` for `to`, `offset` and `partition`',
  manage: '`manage` on the topic, or on the stream that the request names; and on the chosen topic for dead letters',
  use: '`names` on the group or lock, and `read` on its topics',
  prepare: '`names` on the outbox, and `append` on the topics of the records',
  schedule: '`names` on the schedule, and `append` on its topic or stream; `manage` instead, except to store it',
  inspect: '`names` on the group or schedule, or `monitor`',
  monitor: '`monitor`',
  admin: '`admin`',
};
