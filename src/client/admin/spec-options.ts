/** Checks the settings that methods of `admin` pass on as the fields of a request. */
import { OPERATIONS, type OperationName } from '../../protocol/index.ts';
import { checkOptions } from '../connection/options.ts';

interface SpecOptions {
  readonly operation: OperationName;
  /** Options that are not fields of the request. */
  readonly own: readonly string[];
  /** Fields of the request that are not documented options. They are accepted, but never suggested. */
  readonly hidden: readonly string[];
}

type Method = 'ensureQueue' | 'setQueue' | 'setGroup' | 'setUser' | 'importUser' | 'setIssuer';

const METHODS: Readonly<Record<Method, SpecOptions>> = {
  ensureQueue: { operation: 'createQueue', own: ['name', 'steps'], hidden: ['queue', 'originalPartitions', 'ifCopy'] },
  setQueue: { operation: 'setQueue', own: [], hidden: ['topic', 'queue', 'ifCopy'] },
  setGroup: { operation: 'setGroup', own: [], hidden: ['group', 'ifCopy'] },
  setUser: { operation: 'setUser', own: ['name', 'version'], hidden: ['user', 'ifVersion'] },
  importUser: { operation: 'importUser', own: ['name', 'version'], hidden: ['user', 'ifVersion'] },
  setIssuer: { operation: 'setIssuer', own: ['name', 'version'], hidden: ['issuer', 'ifVersion'] },
};

/** @throws LogError INVALID that names the unknown option and the options of the method. */
export function checkSpec(method: Method, spec: object): void {
  const { operation, own, hidden } = METHODS[method];
  const visible = (names: readonly string[]): Record<string, true> =>
    Object.fromEntries(names.filter((name) => !hidden.includes(name)).map((name) => [name, true] as const));
  const known = [...own, ...Object.keys(OPERATIONS[operation].fields)];
  checkOptions(`${method}()`, visible(Object.keys({ ...spec })), visible(known));
}
