/** A bucket as the archive of a node. Only a node that has a bucket loads this file and the S3 client. */
import type { Store } from '../../base/store.ts';
import type { S3Context, S3Options } from './options.ts';
import { S3_TIMING, type S3Timing } from './requests.ts';
import { s3SettingsOf } from './settings.ts';
import { S3Store } from './store.ts';

/** An object is about as large as a segment, so small and equal parts suffice. An upload holds one part in memory. */
const PART_BYTES = 8 * 2 ** 20;
const BYTES_PER_MS_MIN = 50;

/** Readers wait for requests, and a node repeats all of its work by itself. So it gives up sooner than a backup. */
const TIMING: S3Timing = {
  ...S3_TIMING,
  idleMs: 15_000,
  limitMs: (bytes) => 60_000 + bytes / BYTES_PER_MS_MIN,
  pausesMs: [200, 400, 800, 1_600],
};

/** Sends no request. @returns a function that opens a folder below the URL. @throws UsageError, LogError INVALID */
export function archiveBucketOf(url: string, options: S3Options, context: S3Context): (folder: string) => Store {
  const settings = { ...s3SettingsOf(url, options, context), partBytes: () => PART_BYTES };
  // No name is used twice, so a store without conditional writes deserves no warning.
  return (folder) => new S3Store({ ...settings, prefix: `${settings.prefix}${folder}/` }, () => undefined, TIMING);
}
