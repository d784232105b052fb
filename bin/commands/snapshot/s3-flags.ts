/** Where a bucket is, and the keys for it: from flags, a credentials file and the variables of the AWS tools. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { UsageError } from '../../../src/base/usage-error.ts';
import { variableIn } from '../../../src/config/text.ts';
import { readCertificates } from '../../../src/config/text-file.ts';
import { type Credentials, credentialsIn, readCredentials, type Variable } from '../../../src/stores/s3/credentials.ts';
import { partSizesAt } from '../../../src/stores/s3/part-sizes.ts';
import { POD_IDENTITY_VARIABLE, PodIdentity } from '../../../src/stores/s3/pod-identity.ts';
import type { S3Settings } from '../../../src/stores/s3/settings.ts';
import type { Flags, Invocation } from '../../cli/command.ts';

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
  const stored = storedKeysOf(invocation.text('s3-credentials'), variable);
  // Missing keys are a usage error now, and not a failure of each backup later.
  stored?.();
  const credentials = stored ?? podKeysOf(variable);
  return { bucketUrl, bucket, prefix, region, ca, partBytes: partSizesAt(new URL(bucketUrl).hostname), credentials };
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

function storedKeysOf(file: string | undefined, variable: Variable): (() => Credentials) | undefined {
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
  return undefined;
}

function podKeysOf(variable: Variable): S3Settings['credentials'] {
  const address = variable(POD_IDENTITY_VARIABLE);
  if (address === undefined) {
    const ways = 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, pass --s3-credentials, or use EKS Pod Identity';
    throw new UsageError(`the bucket needs keys: ${ways}. Instance, ECS task and web identity roles are not used`);
  }
  const identity = new PodIdentity(address, variable);
  return (signal) => identity.credentials(signal);
}
