/**
 * Where a bucket is, and the keys for it: from flags, a credentials file and the variables of the AWS tools. Nothing
 * asks a metadata service or any other host for credentials.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { variableIn } from '../../../src/config/text.ts';
import { readCertificates, readTextFile } from '../../../src/config/text-file.ts';
import type { Flags, Invocation } from '../../cli/command.ts';
import { UsageError } from '../../cli/exit.ts';

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
}

export interface S3Settings {
  /** The URL of the bucket, without a trailing slash. */
  readonly bucketUrl: string;
  readonly bucket: string;
  /** What all keys begin with: empty, or ending with a slash. */
  readonly prefix: string;
  readonly region: string;
  /** The certificates to trust instead of the system's, as PEM. */
  readonly ca?: string | undefined;
  /** Returns the current keys. A file is read at each call, so that its keys can be rotated. */
  credentials(): Credentials;
}

export const S3_FLAGS: Flags = {
  's3-endpoint': {
    kind: 'text',
    description: 'URL of an S3-compatible store, if it is not Amazon S3. Alternatively, set AWS_ENDPOINT_URL.',
    placeholder: 'URL',
  },
  's3-region': {
    kind: 'text',
    description: 'Region of the bucket. Alternatively, set AWS_REGION. Default: us-east-1.',
    placeholder: 'REGION',
  },
  's3-credentials': {
    kind: 'text',
    description: 'AWS credentials file. Alternatively, set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.',
    placeholder: 'FILE',
  },
};

/** Stands for the bucket's name in the endpoint of a store that wants it in the host name. */
const BUCKET = '{bucket}';

type Variable = (name: string) => string | undefined;

/** @throws UsageError, LogError INVALID. No message contains a key. */
export function s3SettingsOf(location: string, invocation: Pick<Invocation, 'text' | 'process'>): S3Settings {
  const variable: Variable = (name) => variableIn(invocation.process.env, name);
  const [bucket, prefix] = parseLocation(location);
  const region =
    invocation.text('s3-region') ?? variable('AWS_REGION') ?? variable('AWS_DEFAULT_REGION') ?? 'us-east-1';
  if (!/^[\w-]+$/.test(region)) throw new UsageError(`'${region}' is not the name of a region, such as eu-west-1`);
  const endpoint = invocation.text('s3-endpoint') ?? variable('AWS_ENDPOINT_URL_S3') ?? variable('AWS_ENDPOINT_URL');
  const bucketUrl = bucketUrlOf(endpoint ?? amazonEndpoint(bucket, region), bucket);
  const bundle = bucketUrl.startsWith('https:') ? variable('AWS_CA_BUNDLE') : undefined;
  const ca = bundle && readCertificates(bundle, 'AWS_CA_BUNDLE').join('');
  const credentials = credentialsOf(invocation.text('s3-credentials'), variable);
  // Missing keys are a usage error now, and not a failure of each backup later.
  credentials();
  return { bucketUrl, bucket, prefix, region, ca, credentials };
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

function credentialsOf(file: string | undefined, variable: Variable): () => Credentials {
  const inFile = (path: string) => (): Credentials => readCredentials(path, variable('AWS_PROFILE') ?? 'default');
  if (file !== undefined) return inFile(file);
  if ((variable('AWS_ACCESS_KEY_ID') ?? variable('AWS_SECRET_ACCESS_KEY')) !== undefined) {
    return () =>
      credentialsIn(
        (name) => variable(name.toUpperCase()),
        (name) => name.toUpperCase(),
      );
  }
  const shared = variable('AWS_SHARED_CREDENTIALS_FILE');
  if (shared !== undefined) return inFile(shared);
  const home = variable('HOME');
  if (home !== undefined && existsSync(join(home, '.aws/credentials'))) return inFile(join(home, '.aws/credentials'));
  const ways = 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or pass --s3-credentials';
  throw new UsageError(`the bucket needs keys: ${ways}. Instance and pod roles are not used`);
}

function readCredentials(path: string, profile: string): Credentials {
  const values = new Map<string, string>();
  let section = 'default';
  for (const line of readTextFile(path, 'the S3 credentials').split(/\r?\n|\r/)) {
    section = /^\s*\[\s*(?:profile\s+)?(.*?)\s*\]/.exec(line)?.[1] ?? section;
    const [, name, value] = /^\s*(?:export\s+)?(\w+)\s*=\s*["']?([^\s"']+)/.exec(line) ?? [];
    if (section === profile && name !== undefined) values.set(name.toLowerCase(), value!);
  }
  return credentialsIn(
    (name) => values.get(name),
    (name) => `${name} of profile "${profile}" in ${path}`,
  );
}

function credentialsIn(lookUp: Variable, describe: (name: string) => string): Credentials {
  const optional = (name: string): string | undefined => {
    const value = lookUp(name);
    // The error for an invalid header would quote it.
    if (value === undefined || /^[!-~]+$/.test(value)) return value;
    throw new UsageError(`${describe(name)} contains a space or a character that is not ASCII`);
  };
  const required = (name: string): string => {
    const value = optional(name);
    if (value === undefined) throw new UsageError(`${describe(name)} is missing`);
    return value;
  };
  const sessionToken = optional('aws_session_token');
  return {
    accessKeyId: required('aws_access_key_id'),
    secretAccessKey: required('aws_secret_access_key'),
    ...(sessionToken !== undefined && { sessionToken }),
  };
}
