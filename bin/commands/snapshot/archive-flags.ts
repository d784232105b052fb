/** The flags with which `snapshot restore` finds the records that a backup has left in the archive. */
import { basename } from 'node:path';
import type { Store } from '../../../src/base/store.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import type { ArchiveOptions } from '../../../src/tools/backup/skipped-records.ts';
import type { Flags, Invocation } from '../../cli/command.ts';
import { openStore } from './open-store.ts';

export const ARCHIVE_FLAGS: Flags = {
  archive: {
    kind: 'text',
    description: "For a backup with --skip-archived: its cluster's archive.url, or that cluster's folder in it.",
    placeholder: 'URL',
  },
  'accept-missing': {
    kind: 'switch',
    description: 'Begin each partition after the last skipped record that the archive lacks, instead of failing.',
  },
};

export async function withArchive(
  invocation: Invocation,
  use: (options: ArchiveOptions) => Promise<void>,
): Promise<void> {
  const url = invocation.text('archive');
  if (url === '') throw new UsageError('--archive needs a folder or s3://BUCKET/FOLDER/');
  let store: Store | undefined;
  const openArchive = async (clusterId: string): Promise<Store> => {
    // Objects do not name their cluster, so only the name of the folder keeps those of another cluster out.
    const folder = basename(url!) === clusterId ? url! : `${url!.replace(/\/$/, '')}/${clusterId}/`;
    store = await openStore(folder, invocation, invocation.argument('file'));
    return store;
  };
  try {
    await use({ ...(url !== undefined && { openArchive }), acceptsMissing: invocation.isOn('accept-missing') });
  } finally {
    await store?.close();
  }
}
