/** `logdrive snapshot restore`: verifies a backup, and creates its topics with their records and state. */

import { type Client, nodePlatform } from '../../../src/client/index.ts';
import { RESTORE_CLIENT_ID } from '../../../src/protocol/restores.ts';
import { NODE_FILES } from '../../../src/tools/backup/files.ts';
import { describePoint, restorePoint, USERS } from '../../../src/tools/backup/repository/restore-point.ts';
import { type RestoreOptions, type RestoreSummary, restoreBackup } from '../../../src/tools/backup/restore.ts';
import type { ArchiveOptions } from '../../../src/tools/backup/skipped-records.ts';
import { describeSummary, TOPIC_FLAG } from '../../../src/tools/backup/summary.ts';
import { expectLevelMin } from '../../../src/tools/copy/level-check.ts';
import { CLIENT_FLAGS, type Command } from '../../cli/command.ts';
import { failIfOmitted } from '../../cli/omissions.ts';
import { withClient } from '../../cli/open-client.ts';
import { renderDocument } from '../../cli/render.ts';
import { parseCount } from '../../cli/values.ts';
import { ARCHIVE_FLAGS, withArchive } from './archive-flags.ts';
import { AT_FLAG, atMsOf, fileToRead, ifRepository } from './location.ts';
import { STORE_FLAGS } from './open-store.ts';

export const snapshotRestore: Command = {
  flags: {
    ...CLIENT_FLAGS,
    topic: TOPIC_FLAG,
    as: {
      kind: 'text',
      description: 'Restore one topic and its related ones under this name, with paused queues and no schedules.',
      placeholder: 'NAME',
    },
    replicas: {
      kind: 'text',
      description: 'Replicas of each partition. Default: as saved, or one on each node if there are fewer nodes.',
      placeholder: 'N',
    },
    at: AT_FLAG,
    'without-users': {
      kind: 'switch',
      description: `Leave out the users and issuers of a repository. With --topic, only \`${USERS}\` selects them.`,
    },
    ...ARCHIVE_FLAGS,
    ...STORE_FLAGS,
  },
  examples: [
    ['$0 snapshot restore backup.logdrive -s new-cluster:4437', 'all topics of the backup'],
    ['$0 snapshot restore s3://backups/prod --at 2026-12-01T08:00Z', 'all topics and users, as they were at that time'],
    [
      '$0 snapshot restore s3://backups/prod --at 2026-12-01T08:00Z -t orders --as recovered',
      'one topic, beside the live one',
    ],
    ['$0 snapshot restore backup.logdrive --archive s3://acme/logdrive/', 'a backup with --skip-archived'],
  ],
  run: async (invocation) => {
    const { terminal, output } = invocation;
    const count = invocation.text('replicas');
    const replicas = count === undefined ? undefined : parseCount('--replicas', count, 1);
    const options = { topics: invocation.list('topic'), as: invocation.text('as'), replicas, report: terminal };
    const print = (summary: RestoreSummary, text: string): void => {
      terminal.out.writeText(renderDocument(output, summary, () => `restored and verified from ${text}`));
      for (const line of summary.warnings) terminal.caution(line);
    };
    const asRestore = (
      use: (client: Client, parts: ArchiveOptions & Pick<RestoreOptions, 'omit'>) => Promise<void>,
    ): Promise<void> =>
      withArchive(invocation, (archive) => {
        const restoreWith = async (client: Client): Promise<void> => {
          await expectLevelMin(nodePlatform, client, 'cluster');
          await failIfOmitted(invocation, (omit) => use(client, { ...archive, omit }));
        };
        return withClient(invocation, restoreWith, { clientId: RESTORE_CLIENT_ID });
      });
    const isRepository = await ifRepository(
      invocation,
      ['at', 'without-users'],
      (store) => {
        const point = { store, atMs: atMsOf(invocation), withoutUsers: invocation.isOn('without-users') };
        return asRestore(async (client, parts) => {
          const summary = await restorePoint({ ...options, ...point, ...parts, client });
          print(summary, describePoint(summary));
        });
      },
      invocation.text('archive'),
    );
    if (isRepository) return;
    const path = fileToRead(invocation);
    await asRestore(async (client, parts) => {
      const summary = await restoreBackup({ ...options, ...parts, client, files: NODE_FILES, path });
      print(summary, describeSummary(summary));
    });
  },
};
