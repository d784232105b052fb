/** The address of a bucket, and the keys for it. */
import type { Credentials } from './credentials.ts';
import type { PartSizes } from './part-sizes.ts';

export interface S3Settings {
  /** The URL of the bucket, without a trailing slash. */
  readonly bucketUrl: string;
  readonly bucket: string;
  /** What all keys begin with: empty, or ending with a slash. */
  readonly prefix: string;
  readonly region: string;
  /** The certificates to trust instead of the system's, as PEM. */
  readonly ca?: string | undefined;
  readonly partBytes: PartSizes;
  /** Returns the current keys. A file is read at each call, so that its keys can be rotated. */
  credentials(signal?: AbortSignal): Credentials | Promise<Credentials>;
}
