/**
 * Chooses where the keys of a bucket come from: a given file, variables, the shared file, EKS Pod Identity, or a role.
 * AWS's credential providers are asked only where the other sources have no keys, and only if something names a role.
 */
import { UsageError } from '../../base/usage-error.ts';
import { variableIn } from '../../config/text.ts';
import { credentialsIn, type KeySource, readCredentials, type Variable } from './credentials.ts';
import type { S3Context, S3Options } from './options.ts';
import { POD_IDENTITY_VARIABLE, PodIdentity } from './pod-identity.ts';
import type { Profile } from './profile.ts';
import { renewedKeys } from './renewed-keys.ts';
import { RoleProviders } from './role-providers.ts';
import type { Route } from './route.ts';

interface Surroundings {
  readonly profile: Profile;
  readonly region: string;
  readonly route: Route;
}

const METADATA_VARIABLE = 'AWS_EC2_METADATA_SERVICE_ENDPOINT';
/** The settings by which a profile gets keys that are not in a credentials file. */
const ROLE_SETTINGS: readonly string[] = [
  'role_arn',
  'credential_process',
  'sso_session',
  'sso_start_url',
  'login_session',
  'aws_access_key_id',
];

/** Sends no request. @throws UsageError */
export function keySourceOf(options: S3Options, context: S3Context, surroundings: Surroundings): KeySource {
  const { env, nameOf } = context;
  const { profile, region, route } = surroundings;
  const variable: Variable = (name) => variableIn(env, name);
  const check = (read: () => unknown): void => {
    try {
      read();
    } catch (error) {
      context.onUnreadableKeys(error as Error);
    }
  };
  const warnOfRole = (source: string): void => {
    const path = profile.get('role_arn')?.path;
    if (path === undefined) return;
    const what = `The setting role_arn of profile "${profile.name}" in ${path} is not used`;
    context.warn(
      `${what}, because the keys of ${source} come first. To assume the role, move those keys to a source_profile.`,
    );
  };
  const inFile = (path: string): KeySource => {
    warnOfRole(path);
    check(() => readCredentials(path, profile.name));
    return () => readCredentials(path, profile.name);
  };

  if (options.credentials !== undefined) return inFile(options.credentials);
  if ((variable('AWS_ACCESS_KEY_ID') ?? variable('AWS_SECRET_ACCESS_KEY')) !== undefined) {
    const keys = credentialsIn(
      (name) => variable(name.toUpperCase()),
      (name) => name.toUpperCase(),
    );
    warnOfRole('AWS_ACCESS_KEY_ID');
    return () => keys;
  }
  const { sharedFile } = profile;
  if (sharedFile !== undefined && profile.get('aws_access_key_id')?.path === sharedFile) return inFile(sharedFile);
  const agent = variable(POD_IDENTITY_VARIABLE);
  if (sharedFile === undefined && agent !== undefined) {
    const identity = new PodIdentity(agent, variable);
    check(() => identity.headers());
    warnOfRole(POD_IDENTITY_VARIABLE);
    return renewedKeys(identity);
  }
  const metadata = metadataSettingOf(options, context, variable);
  if (metadata === undefined && profile.get('credential_source')?.value === 'Ec2InstanceMetadata') {
    throw new UsageError(`profile "${profile.name}" uses the role of the instance: set ${nameOf('instanceRole')}`);
  }
  const role = roleSettingOf(profile, variable) ?? metadata;
  if (role !== undefined) {
    return renewedKeys(new RoleProviders(role, { env, region, route, mayAskMetadata: metadata !== undefined }));
  }
  if (sharedFile !== undefined) return inFile(sharedFile);
  throw new UsageError(
    `the bucket needs keys: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, name a file with ${nameOf('credentials')}, ` +
      `or use a role. The role of an EC2 instance needs ${nameOf('instanceRole')}`,
  );
}

/** Returns the setting that names a role other than the instance's, in the order of AWS's providers. */
function roleSettingOf(profile: Profile, variable: Variable): string | undefined {
  const setting = ROLE_SETTINGS.find((name) => profile.get(name) !== undefined);
  if (setting !== undefined) return `${setting} of profile "${profile.name}"`;
  const variables = ['AWS_WEB_IDENTITY_TOKEN_FILE', 'AWS_CONTAINER_CREDENTIALS_RELATIVE_URI', POD_IDENTITY_VARIABLE];
  return variables.find((name) => variable(name) !== undefined);
}

/** Returns the setting that asks for the instance metadata service. */
function metadataSettingOf({ instanceRole }: S3Options, { nameOf }: S3Context, variable: Variable): string | undefined {
  const isDisabled = (variable('AWS_EC2_METADATA_DISABLED') ?? 'false').toLowerCase() !== 'false';
  if (instanceRole === true && isDisabled) {
    throw new UsageError(`${nameOf('instanceRole')} contradicts AWS_EC2_METADATA_DISABLED: remove one of them`);
  }
  if (instanceRole === true) return nameOf('instanceRole');
  return !isDisabled && variable(METADATA_VARIABLE) !== undefined ? METADATA_VARIABLE : undefined;
}
