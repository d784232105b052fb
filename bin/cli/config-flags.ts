/** The flags for the configuration keys of a node. */
import type { ConfigKey } from '../../src/config/keys.ts';
import type { Flag, Flags } from './command.ts';

export function configFlags(keys: readonly ConfigKey[]): Flags {
  return Object.fromEntries(keys.map((key): [string, Flag] => [key.flag, configFlag(key)]));
}

function configFlag(key: ConfigKey): Flag {
  const range = key.range === '' ? '' : ` (${key.range})`;
  const isShown = ['string', 'number'].includes(typeof key.default);
  return {
    kind: key.type === 'yes-no' ? 'switch' : 'text',
    description: `${key.description}${range}`,
    ...(isShown && { defaultText: String(key.default) }),
  };
}
