/** The address of a bucket, and the keys for it: from options and the variables of the AWS tools. */
import { UsageError } from '../../base/usage-error.ts';
import { variableIn } from '../../config/text.ts';
import { readCertificates } from '../../config/text-file.ts';
import type { KeySource, Variable } from './credentials.ts';
import { keySourceOf } from './key-source.ts';
import type { S3Context, S3Options } from './options.ts';
import { type PartSizes, partSizesAt } from './part-sizes.ts';
import { Profile } from './profile.ts';
import { type Route, routeOf } from './route.ts';

export interface S3Settings {
  /** The URL of the bucket, without a trailing slash. */
  readonly bucketUrl: string;
  readonly bucket: string;
  /** What all keys begin with: empty, or ending with a slash. */
  readonly prefix: string;
  readonly region: string;
  /** The flag or setting that changes the region, for messages. */
  readonly regionOption: string;
  readonly route: Route;
  /** The headers of each request that begins an object. */
  readonly objectHeaders: Readonly<Record<string, string>>;
  readonly partBytes: PartSizes;
  readonly credentials: KeySource;
}

/** Stands for the bucket's name in the endpoint of a store that wants it in the host name. */
const BUCKET = '{bucket}';
const ENCRYPTIONS: readonly string[] = ['AES256', 'aws:kms', 'aws:kms:dsse'];

/** Sends no request. @throws UsageError, LogError INVALID. No message contains a key. */
export function s3SettingsOf(location: string, options: S3Options, context: S3Context): S3Settings {
  const variable: Variable = (name) => variableIn(context.env, name);
  const [bucket, prefix] = parseLocation(location);
  const givenRegion = options.region ?? variable('AWS_REGION') ?? variable('AWS_DEFAULT_REGION');
  const region = givenRegion ?? 'us-east-1';
  if (!/^[\w-]+$/.test(region)) throw new UsageError(`'${region}' is not the name of a region, such as eu-west-1`);
  const endpoint = options.endpoint ?? variable('AWS_ENDPOINT_URL_S3') ?? variable('AWS_ENDPOINT_URL');
  const bucketUrl = bucketUrlOf(endpoint ?? amazonEndpoint(bucket, region), bucket);
  const bundle = bucketUrl.startsWith('https:') ? variable('AWS_CA_BUNDLE') : undefined;
  const route = routeOf(bundle && readCertificates(bundle, 'AWS_CA_BUNDLE').join(''), context);
  const profile = new Profile(options.credentials, variable, context.warn);
  // Using the profile's region or endpoint would send a working backup of 0.9.0 to another place.
  if (givenRegion === undefined && profile.get('region')?.value !== region) {
    warnOfUnused(profile, 'region', `requests are signed for ${region}`, context.nameOf('region'), context);
  }
  if (endpoint === undefined) {
    for (const name of ['endpoint_url', 'services']) {
      warnOfUnused(profile, name, 'requests go to Amazon S3', context.nameOf('endpoint'), context);
    }
  }
  return {
    bucketUrl,
    bucket,
    prefix,
    region,
    regionOption: context.nameOf('region'),
    route,
    objectHeaders: encryptionHeadersOf(options, context),
    partBytes: partSizesAt(new URL(bucketUrl).hostname),
    credentials: keySourceOf(options, context, { profile, region, route }),
  };
}

function warnOfUnused(profile: Profile, name: string, effect: string, option: string, { warn }: S3Context): void {
  const path = profile.get(name)?.path;
  if (path === undefined) return;
  warn(`The setting ${name} of profile "${profile.name}" in ${path} is not used, so ${effect}. Set ${option}.`);
}

function encryptionHeadersOf({ encryption, kmsKey }: S3Options, { nameOf }: S3Context): Record<string, string> {
  if (encryption !== undefined && !ENCRYPTIONS.includes(encryption)) {
    throw new UsageError(`${nameOf('encryption')} must be one of ${ENCRYPTIONS.join(', ')}`);
  }
  if (kmsKey !== undefined && encryption?.startsWith('aws:kms') !== true) {
    throw new UsageError(`${nameOf('kmsKey')} needs a KMS encryption: set ${nameOf('encryption')} to aws:kms`);
  }
  if (kmsKey !== undefined && !/^[\w:/-]+$/.test(kmsKey)) {
    throw new UsageError(`${nameOf('kmsKey')} must be the id, alias or ARN of a KMS key`);
  }
  return {
    ...(encryption !== undefined && { 'x-amz-server-side-encryption': encryption }),
    ...(kmsKey !== undefined && { 'x-amz-server-side-encryption-aws-kms-key-id': kmsKey }),
  };
}

function parseLocation(location: string): readonly [bucket: string, prefix: string] {
  const [bucket = '', ...folders] = location.replace(/^s3:\/\/|\/+$/gi, '').split('/');
  if (!/^[a-z0-9][\w.-]*$/i.test(bucket) || /[?#]/.test(location)) {
    throw new UsageError('a bucket is given as s3://BUCKET/FOLDER/, without keys, host or options');
  }
  // URLs cannot express these folders.
  if (folders.some((folder) => ['', '.', '..'].includes(folder))) {
    throw new UsageError(`${location} has a folder whose name is empty, "." or ".."`);
  }
  return [bucket, folders.map((folder) => `${folder}/`).join('')];
}

function amazonEndpoint(bucket: string, region: string): string {
  const host = `s3.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`;
  // Amazon's certificates cover only one label before the host.
  return /^[a-z0-9-]+$/.test(bucket) ? `https://${BUCKET}.${host}` : `https://${host}`;
}

function bucketUrlOf(endpoint: string, bucket: string): string {
  const text = (endpoint.includes('://') ? endpoint : `https://${endpoint}`).replace(BUCKET, bucket);
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol) || url.href !== url.origin + url.pathname) {
    throw new UsageError('the S3 endpoint must be a URL such as https://s3.example.com, without keys or a query');
  }
  const base = url.href.replace(/\/+$/, '');
  // Some providers show the URL of the bucket as its endpoint.
  return endpoint.includes(BUCKET) || url.pathname.replace(/\/+$/, '') === `/${bucket}` ? base : `${base}/${bucket}`;
}
