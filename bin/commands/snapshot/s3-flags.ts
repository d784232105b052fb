/** The flags that say where a bucket is, and which keys it needs. */
import type { S3Options } from '../../../src/stores/s3/options.ts';
import { type S3Settings, s3SettingsOf } from '../../../src/stores/s3/settings.ts';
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
  's3-instance-role': {
    kind: 'switch',
    description: 'Without other keys, ask the EC2 instance metadata service for those of its role.',
  },
  's3-encryption': {
    kind: 'text',
    description: "Server-side encryption of new objects: AES256, aws:kms or aws:kms:dsse. Default: the bucket's.",
    placeholder: 'KIND',
  },
  's3-kms-key': { kind: 'text', description: 'KMS key for that encryption.', placeholder: 'KEY' },
};

const FLAG_OF: Readonly<Record<keyof S3Options, string>> = {
  endpoint: 's3-endpoint',
  region: 's3-region',
  credentials: 's3-credentials',
  instanceRole: 's3-instance-role',
  encryption: 's3-encryption',
  kmsKey: 's3-kms-key',
};

/** @throws UsageError, LogError INVALID. No message contains a key. */
export function s3SettingsOfFlags(location: string, invocation: Invocation): S3Settings {
  const options: S3Options = {
    endpoint: invocation.text(FLAG_OF.endpoint),
    region: invocation.text(FLAG_OF.region),
    credentials: invocation.text(FLAG_OF.credentials),
    instanceRole: invocation.isOn(FLAG_OF.instanceRole),
    encryption: invocation.text(FLAG_OF.encryption),
    kmsKey: invocation.text(FLAG_OF.kmsKey),
  };
  return s3SettingsOf(location, options, {
    env: invocation.process.env,
    nameOf: (option) => `--${FLAG_OF[option]}`,
    warn: (line) => invocation.terminal.caution(line),
    // Missing keys are a usage error now, and not a failure of each backup later.
    onUnreadableKeys: (error) => {
      throw error;
    },
  });
}
